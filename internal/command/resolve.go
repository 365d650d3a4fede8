package command

import (
	"context"
	"fmt"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// maxCandidates bounds how many gangs an ambiguous prefix is told with.
const maxCandidates = 20

// ambiguousError is a prefix that fits several.
type ambiguousError struct {
	what, prefix string
	total        int
	candidates   []string
}

func (e *ambiguousError) Error() string {
	more := ""
	if n := e.total - len(e.candidates); n > 0 {
		more = fmt.Sprintf("\n  and %d more", n)
	}
	return fmt.Sprintf("prefix %q matches %d %s:\n  %s%s", e.prefix, e.total, e.what, strings.Join(e.candidates, "\n  "), more)
}

// resolve finds the gang whose ID is, or begins with, prefix; of several, the
// only one that has not ended.
func resolve(ctx context.Context, c *client.Client, prefix string) (string, error) {
	list, err := c.Gangs(ctx, client.GangFilter{Prefix: prefix, Limit: maxCandidates})
	if err != nil {
		return "", err
	}
	ambiguous := &ambiguousError{what: "gangs", prefix: prefix, total: list.Total}
	var live []string // they come first in a list
	for _, g := range list.Gangs {
		if g.ID == prefix {
			return g.ID, nil
		}
		if !g.State.Terminal() {
			live = append(live, g.ID)
		}
		ambiguous.candidates = append(ambiguous.candidates, clean(fmt.Sprintf("%s  %s", g.ID, g.State)))
	}
	switch {
	case len(list.Gangs) == 0:
		if id, err := gang.ParseID(prefix); err == nil {
			return string(id), nil // it may have ended long ago, and lists do not have it
		}
		return "", fmt.Errorf("no gang matches the ID prefix %q", prefix)
	case len(list.Gangs) == 1:
		return list.Gangs[0].ID, nil
	case len(live) == 1:
		return live[0], nil
	}
	return "", ambiguous
}
