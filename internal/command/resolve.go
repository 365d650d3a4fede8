package command

import (
	"cmp"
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
	// maxPrefixMatches is enough to tell one array from several gangs.
	maxPrefixMatches = gang.MaxArraySize + 1
)

// intent decides which gang a name or prefix means. Only toShow can select someone else's.
type intent int

const (
	// toChange selects the caller's only active gang with the name or, if all have finished, the newest.
	toChange intent = iota
	// toDownload selects the caller's newest.
	toDownload
	// toShow selects the caller's newest or, if the caller has none, anyone's.
	toShow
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
	// note is set if a name or prefix has selected someone else's gang, or has passed over one that may be the caller's.
	note string
}

func (t target) gang() (string, error) { return t.id, t.unclear }

// resolve returns the gang that an argument means to a command that changes it.
func resolve(ctx context.Context, c *client.Client, arg string) (string, error) {
	found, err := lookup(ctx, c, arg, toChange)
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

// lookup finds what an argument means, and prints its note.
func (t *terminal) lookup(ctx context.Context, c *client.Client, arg string, purpose intent) (target, error) {
	found, err := lookup(ctx, c, arg, purpose)
	if found.note != "" {
		fmt.Fprintln(t.err, found.note)
	}
	return found, err
}

// lookup reads an argument as the full ID of a video, gang or array, else as a name, else as the prefix of an ID.
func lookup(ctx context.Context, c *client.Client, arg string, purpose intent) (target, error) {
	if isVideoArgument(arg) {
		return lookupVideo(ctx, c, arg)
	}
	recent, err := c.Gangs(ctx, client.GangFilter{Prefix: arg, Limit: maxPrefixMatches, SkipArchive: true})
	if err != nil {
		return target{}, err
	}
	if found, is, err := lookupID(ctx, c, arg, recent.Gangs); is || err != nil {
		return found, err
	}
	if found, is, err := lookupName(ctx, c, arg, purpose, recent.Gangs); is || err != nil {
		return found, err
	}
	return lookupPrefix(ctx, c, arg, purpose, recent)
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

// listNamed lists the gangs with a name, by default the newest first. An array is listed as one element.
func listNamed(ctx context.Context, c *client.Client, name string, filter client.GangFilter) (client.Gangs, error) {
	filter.Name = name
	filter.Sort = cmp.Or(filter.Sort, client.SortNewest)
	filter.GroupArrays = true
	list, err := listPages(ctx, c, filter, maxLookupPages)
	list.Gangs = firstOfGroups(list.Gangs)
	return list, err
}

// searchError says why a list may lack matches. It is nil if the list has all of them.
func searchError(list client.Gangs) error {
	switch {
	case list.Incomplete != "":
		return list.Incomplete
	case list.Next != "":
		return errors.New("the archive was not searched to its end")
	}
	return nil
}

// listOwnNamed lists the caller's gangs that a name can mean. There are several only if they are active.
func listOwnNamed(ctx context.Context, c *client.Client, name string, purpose intent) (client.Gangs, error) {
	if purpose == toChange {
		active, err := listNamed(ctx, c, name, client.GangFilter{Owner: client.OwnerMe, State: client.AnyActive, Limit: maxCandidates})
		if err != nil || len(active.Gangs) > 0 {
			return active, err
		}
	}
	return listNamed(ctx, c, name, client.GangFilter{Owner: client.OwnerMe, Limit: 1})
}

// lookupName also claims a name that only others use, so that it is not read as a prefix of the caller's gangs.
func lookupName(ctx context.Context, c *client.Client, name string, purpose intent, recent []client.Gang) (_ target, is bool, _ error) {
	own, err := listOwnNamed(ctx, c, name, purpose)
	switch {
	case err != nil:
		return target{}, false, err
	case len(own.Gangs) > 1:
		return target{unclear: ambiguous("active gangs", name, true, own, groupID)}, true, nil
	case len(own.Gangs) == 1:
		found, err := ownTarget(ctx, c, own.Gangs[0], name)
		return found, true, err
	}
	filter := client.GangFilter{Limit: maxCandidates}
	if purpose == toChange {
		filter.Sort = client.SortActive // a refusal must list the gangs that can be changed
	}
	all, err := listNamed(ctx, c, name, filter)
	switch {
	case err != nil:
		return target{}, false, err
	case len(all.Gangs) > 0 && purpose != toShow && searchError(own) != nil:
		return target{}, true, fmt.Errorf("%w\n  Your own gang may be archived, and %w", foreignError(c, name, all), searchError(own))
	case len(all.Gangs) > 0:
		found, err := lookupForeignName(ctx, c, name, purpose, all)
		return found, true, err
	case all.Incomplete != "" && len(recent) == 0:
		return target{}, false, fmt.Errorf("no recent gang matches %q, and %w", name, all.Incomplete)
	case purpose == toChange && searchError(all) != nil:
		return target{}, false, fmt.Errorf("%q may be the name of an archived gang, and %w; use a full name or ID", name, searchError(all))
	}
	return target{}, false, nil
}

// ownTarget selects the caller's gang with a name.
func ownTarget(ctx context.Context, c *client.Client, own client.Gang, name string) (target, error) {
	found, err := groupTarget(ctx, c, own, name)
	if err == nil && own.State.Terminal() {
		found.note, err = newerRunNote(ctx, c, own, name)
	}
	return found, err
}

// lookupForeignName selects among all gangs with a name, none of which has the caller as its owner.
func lookupForeignName(ctx context.Context, c *client.Client, name string, purpose intent, all client.Gangs) (target, error) {
	first := all.Gangs[0]
	unclaimed, err := isOnlyUnclaimed(ctx, c, name, all)
	switch {
	case err != nil:
		return target{}, err
	case unclaimed:
		return groupTarget(ctx, c, first, name)
	case purpose != toShow:
		return target{}, foreignError(c, name, all)
	}
	found, err := groupTarget(ctx, c, first, name)
	found.note = foreignNote(groupID(first), first)
	return found, err
}

// groupTarget selects a gang's array or, without one, the gang.
func groupTarget(ctx context.Context, c *client.Client, g client.Gang, arg string) (target, error) {
	if g.Array != nil {
		return arrayTarget(ctx, c, g.Array.ID, arg)
	}
	return target{id: g.ID}, nil
}

// lookupPrefix prefers the caller's gangs. Recent has everyone's matches in Consul.
func lookupPrefix(ctx context.Context, c *client.Client, prefix string, purpose intent, recent client.Gangs) (target, error) {
	filter := client.GangFilter{Prefix: prefix, Owner: client.OwnerMe, Limit: maxPrefixMatches, SkipArchive: len(recent.Gangs) > 0}
	own, err := listPages(ctx, c, filter, maxLookupPages)
	if err == nil && len(own.Gangs) == 0 && filter.SkipArchive {
		filter.SkipArchive = false
		own, err = listPages(ctx, c, filter, maxLookupPages)
	}
	if err != nil {
		return target{}, err
	}
	if len(own.Gangs) > 0 {
		return selectByPrefix(ctx, c, prefix, own)
	}
	all := recent
	if len(all.Gangs) == 0 {
		all, err = listPages(ctx, c, client.GangFilter{Prefix: prefix, Limit: maxPrefixMatches}, maxLookupPages)
	}
	switch {
	case err != nil:
		return target{}, err
	case len(all.Gangs) > 0 && purpose != toShow:
		return target{}, foreignError(c, prefix, all)
	}
	found, err := selectByPrefix(ctx, c, prefix, all)
	if len(all.Gangs) > 0 && found.array != nil {
		found.note = foreignNote(found.array.ID, all.Gangs[0])
	} else if len(all.Gangs) > 0 && found.id != "" {
		found.note = foreignNote(found.id, all.Gangs[0]) // an only active gang is listed first
	}
	return found, err
}

// selectByPrefix selects the only match or, of several, the only active one.
func selectByPrefix(ctx context.Context, c *client.Client, prefix string, list client.Gangs) (target, error) {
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
