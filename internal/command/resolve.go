package command

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

var errNoMatch = errors.New("no gang matches the ID prefix")

const (
	// maxCandidates bounds the gangs that an ambiguous argument's error lists.
	maxCandidates = 20
	// maxLookupPages bounds the search of the archive for one argument.
	maxLookupPages = 5
)

// intent decides what a name means when several gangs have it.
type intent int

const (
	// toChange selects the only active gang with the name or, if all have finished, the newest.
	toChange intent = iota
	// toRead selects the newest.
	toRead
)

// ambiguousError is an argument that fits several gangs or nodes.
type ambiguousError struct {
	what, prefix string
	isName       bool
	total        int
	candidates   []string
}

func (e *ambiguousError) Error() string {
	kind, more := "prefix", ""
	if e.isName {
		kind = "name"
	}
	if n := e.total - len(e.candidates); n > 0 {
		more = fmt.Sprintf("\n  and %d more", n)
	}
	return fmt.Sprintf("%s %q matches %d %s:\n  %s%s", kind, e.prefix, e.total, e.what, strings.Join(e.candidates, "\n  "), more)
}

// target is what an argument means: a gang, an array, an array whose only active element is the gang, or a video and its gang.
type target struct {
	id    string
	array *client.Array
	video *client.Video
	// unclear is set if the argument selects no single gang.
	unclear error
}

func (t target) gang() (string, error) { return t.id, t.unclear }

// resolve returns the gang that an argument means to a command that changes it.
func resolve(ctx context.Context, c *client.Client, arg string) (string, error) {
	return resolveFor(ctx, c, arg, toChange)
}

func resolveFor(ctx context.Context, c *client.Client, arg string, purpose intent) (string, error) {
	found, err := lookup(ctx, c, arg, purpose)
	if err != nil {
		return "", err
	}
	return found.gang()
}

// findArray returns the array that an argument means to a command that changes it, or nil.
func findArray(ctx context.Context, c *client.Client, arg string) (*client.Array, error) {
	found, err := lookup(ctx, c, arg, toChange)
	return found.array, err
}

// lookup reads an argument as the full ID of a video, gang or array, else as a name, else as the prefix of an ID.
func lookup(ctx context.Context, c *client.Client, arg string, purpose intent) (target, error) {
	if isVideoArgument(arg) {
		return lookupVideo(ctx, c, arg)
	}
	filter := client.GangFilter{Prefix: arg, Limit: gang.MaxArraySize + 1, SkipArchive: true}
	recent, err := c.Gangs(ctx, filter)
	if err != nil {
		return target{}, err
	}
	if found, is, err := lookupID(ctx, c, arg, recent.Gangs); is || err != nil {
		return found, err
	}
	if found, is, err := lookupName(ctx, c, arg, purpose, recent.Gangs); is || err != nil {
		return found, err
	}
	if len(recent.Gangs) == 0 {
		filter.SkipArchive = false
		if recent, err = listPages(ctx, c, filter, maxLookupPages); err != nil {
			return target{}, err
		}
	}
	return lookupPrefix(ctx, c, arg, recent)
}

func isNotFound(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.StatusCode == http.StatusNotFound
}

// lookupID comes first, so that a gang which is named like another's ID cannot take its place.
func lookupID(ctx context.Context, c *client.Client, arg string, recent []client.Gang) (_ target, is bool, _ error) {
	if slices.ContainsFunc(recent, func(g client.Gang) bool { return g.ID == arg }) {
		return target{id: arg}, true, nil
	}
	if _, invalid := gang.ParseID(arg); invalid != nil {
		return target{}, false, nil
	}
	found, err := arrayTarget(ctx, c, arg, arg)
	if isNotFound(err) {
		found = target{id: arg}
		_, err = c.Gang(ctx, arg)
	}
	// A name such as train-baseline also has the form of an ID, and needs no archive while it is active.
	if isNotFound(err) || err != nil && slices.ContainsFunc(recent, hasName(arg)) {
		return target{}, false, nil
	}
	return found, true, err
}

func hasName(name string) func(client.Gang) bool {
	return func(g client.Gang) bool { return gang.ID(groupID(g)).Name() == name }
}

func lookupName(ctx context.Context, c *client.Client, name string, purpose intent, recent []client.Gang) (_ target, is bool, _ error) {
	named := func(filter client.GangFilter) (client.Gangs, error) {
		filter.Name, filter.Sort, filter.GroupArrays = name, client.SortNewest, true
		list, err := listPages(ctx, c, filter, maxLookupPages)
		list.Gangs = firstOfGroups(list.Gangs)
		return list, err
	}
	var list client.Gangs
	var err error
	if purpose == toChange {
		if list, err = named(client.GangFilter{State: client.AnyActive, Limit: maxCandidates}); len(list.Gangs) > 1 {
			return target{unclear: ambiguous("active gangs", name, true, list, groupID)}, true, nil
		}
	}
	if err == nil && len(list.Gangs) == 0 {
		list, err = named(client.GangFilter{Limit: 1})
	}
	switch {
	case err != nil:
		return target{}, false, err
	case len(list.Gangs) > 0 && list.Gangs[0].Array != nil:
		found, err := arrayTarget(ctx, c, list.Gangs[0].Array.ID, name)
		return found, true, err
	case len(list.Gangs) > 0:
		return target{id: list.Gangs[0].ID}, true, nil
	case list.Incomplete != "" && len(recent) == 0:
		return target{}, false, fmt.Errorf("no recent gang matches %q, and %w", name, list.Incomplete)
	case purpose == toChange && (list.Incomplete != "" || list.Next != ""):
		var why error = list.Incomplete
		if list.Incomplete == "" {
			why = errors.New("the archive was not searched to its end")
		}
		return target{}, false, fmt.Errorf("%q may be the name of an archived gang, and %w; use a full name or ID", name, why)
	}
	return target{}, false, nil
}

// lookupPrefix selects the only match or, of several, the only active one.
func lookupPrefix(ctx context.Context, c *client.Client, prefix string, list client.Gangs) (target, error) {
	if len(list.Gangs) == 0 {
		if _, invalid := gang.ParseID(prefix); invalid == nil {
			return target{id: prefix}, nil // the agent reports that it does not exist
		}
		return target{unclear: fmt.Errorf("%w %q", errNoMatch, prefix)}, nil
	}
	first := list.Gangs[0] // active gangs come first
	other := func(g client.Gang) bool {
		return g.State.Terminal() == first.State.Terminal() && groupID(g) != groupID(first)
	}
	if first.Array != nil && strings.HasPrefix(gang.ID(first.Array.ID).Name()+"-", prefix) && !slices.ContainsFunc(list.Gangs, other) {
		if found, err := arrayTarget(ctx, c, first.Array.ID, prefix); !isNotFound(err) {
			return found, err
		}
	}
	return onlyGang(prefix, list), nil
}

func arrayTarget(ctx context.Context, c *client.Client, id, arg string) (target, error) {
	a, err := c.Array(ctx, id)
	if err != nil {
		return target{}, err
	}
	found := onlyGang(arg, client.Gangs{Gangs: a.Gangs})
	found.array = &a
	return found, nil
}

func onlyGang(arg string, list client.Gangs) target {
	active := slices.DeleteFunc(slices.Clone(list.Gangs), func(g client.Gang) bool { return g.State.Terminal() })
	switch {
	case len(list.Gangs) == 1:
		return target{id: list.Gangs[0].ID}
	case len(active) == 1:
		return target{id: active[0].ID}
	}
	return target{unclear: ambiguous("gangs", arg, false, list, func(g client.Gang) string { return g.ID })}
}

func ambiguous(what, arg string, isName bool, list client.Gangs, id func(client.Gang) string) error {
	e := &ambiguousError{what: what, prefix: arg, isName: isName, total: max(list.Total, len(list.Gangs))}
	for _, g := range list.Gangs[:min(len(list.Gangs), maxCandidates)] {
		e.candidates = append(e.candidates, clean(fmt.Sprintf("%s  %s", id(g), g.State)))
	}
	return e
}
