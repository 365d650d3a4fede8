package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// AllGangs returns the gangs of all pages. It warns if the archive was not fully listed.
func AllGangs(ctx context.Context, t *terminal.Terminal, c *client.Client, filter client.GangFilter) ([]client.Gang, error) {
	gangs := []client.Gang{}
	for g, err := range c.AllGangs(ctx, filter) {
		if why, ok := errors.AsType[client.Incomplete](err); ok {
			WarnIncomplete(t, why)
			break
		} else if err != nil {
			return nil, err
		}
		gangs = append(gangs, g)
	}
	return gangs, nil
}

// Selection holds the gangs and videos that a command's arguments or filters select. Videos are selected only by ID.
type Selection struct {
	client.Gangs
	Videos []client.Video `json:"videos,omitempty"`
}

// Select returns the gangs and videos that the arguments name or, without arguments, the gangs that match the filter.
func Select(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string, filter client.GangFilter, intent Intent) (Selection, error) {
	if len(args) == 0 {
		filter.Sort = client.SortNewest // later submissions cannot extend the list
		gangs, err := AllGangs(ctx, t, c, filter)
		slices.Reverse(gangs)
		return Selection{Gangs: client.Gangs{Gangs: gangs, Total: len(gangs)}}, err
	}
	gangs := []client.Gang{}
	var videos []client.Video
	seen := make(map[string]bool)
	for _, arg := range args {
		found, err := Find(ctx, t, c, arg, intent)
		if err != nil {
			return Selection{}, err
		}
		if v := found.Video; v != nil {
			if !seen[v.ID] {
				videos = append(videos, *v)
				seen[v.ID] = true
			}
			continue
		}
		named, err := GangsOf(ctx, c, found)
		if err != nil {
			return Selection{}, err
		}
		for _, g := range named {
			if !seen[g.ID] {
				gangs = append(gangs, g)
				seen[g.ID] = true
			}
		}
	}
	return Selection{client.Gangs{Gangs: gangs, Total: len(gangs)}, videos}, nil
}

// ListPages fetches pages until it has filter.Limit gangs, or has made the given number of requests. A page of the
// archive can be short.
func ListPages(ctx context.Context, c *client.Client, filter client.GangFilter, maxRequests int) (client.Gangs, error) {
	limit := cmp.Or(filter.Limit, api.DefaultListLimit)
	fromStart := filter.Cursor == ""
	list, err := c.Gangs(ctx, filter)
	for ; err == nil && list.Next != "" && len(list.Gangs) < limit && maxRequests > 1; maxRequests-- {
		var page client.Gangs
		filter.Cursor = list.Next
		filter.Limit = limit - len(list.Gangs)
		page, err = c.Gangs(ctx, filter)
		list.Gangs = append(list.Gangs, page.Gangs...)
		list.Next = page.Next
		list.Incomplete = cmp.Or(list.Incomplete, page.Incomplete)
		list.Total = max(list.Total, len(list.Gangs))
		list.TotalIsMinimum = !fromStart || list.Next != "" || list.Incomplete != ""
	}
	return list, err
}

// WarnIncomplete warns that a list lacks archived gangs.
func WarnIncomplete(t *terminal.Terminal, why client.Incomplete) {
	fmt.Fprintf(t.Err, "Warning: older finished gangs may be missing, because %v\n", why)
}
