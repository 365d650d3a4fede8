package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
)

// ErrNoMatch is wrapped by the error for an argument that matches no gang.
var ErrNoMatch error = notFoundError("no gang matches the ID prefix")

// notFoundError reports an argument that selects no gang.
type notFoundError string

func (e notFoundError) Error() string { return string(e) }

// Code returns the error's code for programs.
func (notFoundError) Code() string { return client.CodeNotFound }

const (
	// MaxCandidates is the most gangs or nodes that an error about an ambiguous argument lists.
	MaxCandidates = 20
	// maxLookupPages is the most pages of the archive that are searched for one argument.
	maxLookupPages = 5
	// maxPrefixMatches is enough to distinguish one array from several gangs.
	maxPrefixMatches = gang.MaxArraySize + 1
)

// Intent is what a command does with a gang. It decides which gang a name or prefix selects. Only ToShow can select
// another user's gang.
type Intent int

const (
	// ToChange selects the caller's only active gang with the name or, if all have finished, the newest.
	ToChange Intent = iota
	// ToDownload selects the caller's newest gang.
	ToDownload
	// ToShow selects the caller's newest gang or, if the caller has none, any user's.
	ToShow
)

// AmbiguousError reports an argument that matches several gangs or nodes.
type AmbiguousError struct {
	Noun, Prefix string
	isName       bool
	Total        int
	Candidates   []string
}

// Code returns the error's code for programs.
func (*AmbiguousError) Code() string { return "ambiguous" }

func (e *AmbiguousError) Error() string {
	kind := "prefix"
	more := ""
	if e.isName {
		kind = "name"
	}
	if n := e.Total - len(e.Candidates); n > 0 {
		more = fmt.Sprintf("\n  and %d more", n)
	}
	return fmt.Sprintf("%s %q matches %d %s:\n  %s%s", kind, e.Prefix, e.Total, e.Noun, strings.Join(e.Candidates, "\n  "), more)
}

// Target is what an argument selects: a gang, an array, an array together with its only active element, or a video
// together with its gang.
type Target struct {
	ID    string
	Array *client.Array
	Video *client.Video
	// NoSingleGang is set if the argument does not select exactly one gang, and explains why.
	NoSingleGang error
	// note is set if a name or prefix has selected another user's gang, or has skipped a newer gang that may be the
	// caller's.
	note string
}

// GangID returns the ID of the selected gang, or an error if there is not exactly one.
func (t Target) GangID() (string, error) { return t.ID, t.NoSingleGang }

// GangID returns the ID of the gang that an argument selects, for a command that changes it.
func GangID(ctx context.Context, c *client.Client, arg string) (string, error) {
	found, err := findTarget(ctx, c, arg, ToChange)
	if err != nil {
		return "", err
	}
	return found.GangID()
}

// Array returns the array that an argument selects, for a command that changes it. It returns nil if the argument
// selects something else.
func Array(ctx context.Context, c *client.Client, arg string) (*client.Array, error) {
	found, err := findTarget(ctx, c, arg, ToChange)
	return found.Array, err
}

// Find returns what an argument selects, and prints any note about that choice to standard error.
func Find(ctx context.Context, t *terminal.Terminal, c *client.Client, arg string, intent Intent) (Target, error) {
	found, err := findTarget(ctx, c, arg, intent)
	if found.note != "" {
		fmt.Fprintln(t.Err, found.note)
	}
	return found, err
}

// findTarget tries an argument as the full ID of a video, gang or array, then as a name, and then as the prefix of an
// ID.
func findTarget(ctx context.Context, c *client.Client, arg string, intent Intent) (Target, error) {
	if IsVideoArgument(arg) {
		return lookupVideo(ctx, c, arg)
	}
	recent, err := c.Gangs(ctx, client.GangFilter{Prefix: arg, Limit: maxPrefixMatches, SkipArchive: true})
	if err != nil {
		return Target{}, err
	}
	if found, matched, err := ByID(ctx, c, arg, recent.Gangs); matched || err != nil {
		return found, err
	}
	if found, matched, err := lookupName(ctx, c, arg, intent, recent.Gangs); matched || err != nil {
		return found, err
	}
	return lookupPrefix(ctx, c, arg, intent, recent)
}

// IsNotFound reports whether the agent responded with 404.
func IsNotFound(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.StatusCode == http.StatusNotFound
}

// ByID looks up a full ID, and reports whether the argument is one. IDs take precedence over names, so that a gang
// cannot impersonate another by using its ID as a name. recent holds gangs that are already known.
func ByID(ctx context.Context, c *client.Client, arg string, recent []client.Gang) (_ Target, matched bool, _ error) {
	if slices.ContainsFunc(recent, func(g client.Gang) bool { return g.ID == arg }) {
		return Target{ID: arg}, true, nil
	}
	if _, parseErr := gang.ParseID(arg); parseErr != nil {
		return Target{}, false, nil
	}
	found, err := arrayTarget(ctx, c, arg, arg)
	if IsNotFound(err) {
		found = Target{ID: arg}
		_, err = c.Gang(ctx, arg)
	}
	// A name such as train-baseline also has the form of an ID, and needs no archive while it is active.
	if IsNotFound(err) || err != nil && slices.ContainsFunc(recent, hasName(arg)) {
		return Target{}, false, nil
	}
	return found, true, err
}

func hasName(name string) func(client.Gang) bool {
	return func(g client.Gang) bool { return gang.ID(view.GroupID(g)).Name() == name }
}

// ListNamed lists the gangs with a name, by default the newest first. An array is listed as one element.
func ListNamed(ctx context.Context, c *client.Client, name string, filter client.GangFilter) (client.Gangs, error) {
	filter.Name = name
	filter.Sort = cmp.Or(filter.Sort, client.SortNewest)
	filter.GroupArrays = true
	list, err := ListPages(ctx, c, filter, maxLookupPages)
	list.Gangs = view.FirstOfGroups(list.Gangs)
	return list, err
}

// SearchError returns the reason why a list may lack some matches, or nil if it is complete.
func SearchError(list client.Gangs) error {
	switch {
	case list.Incomplete != "":
		return list.Incomplete
	case list.Next != "":
		return errors.New("the archive was not searched to its end")
	}
	return nil
}

// listOwnNamed lists the caller's gangs that a name can select. It returns several only if they are all active.
func listOwnNamed(ctx context.Context, c *client.Client, name string, intent Intent) (client.Gangs, error) {
	if intent == ToChange {
		active, err := ListNamed(ctx, c, name, client.GangFilter{Owner: client.OwnerMe, State: client.AnyActive, Limit: MaxCandidates})
		if err != nil || len(active.Gangs) > 0 {
			return active, err
		}
	}
	return ListNamed(ctx, c, name, client.GangFilter{Owner: client.OwnerMe, Limit: 1})
}

// lookupName looks up a gang name, and reports whether the argument is one. That includes a name that only other users
// have, so that it is not treated as a prefix of the caller's gangs.
func lookupName(ctx context.Context, c *client.Client, name string, intent Intent, recent []client.Gang) (_ Target, matched bool, _ error) {
	own, err := listOwnNamed(ctx, c, name, intent)
	switch {
	case err != nil:
		return Target{}, false, err
	case len(own.Gangs) > 1:
		return Target{NoSingleGang: NewAmbiguousError("active gangs", name, true, own, view.GroupID)}, true, nil
	case len(own.Gangs) == 1:
		found, err := ownTarget(ctx, c, own.Gangs[0], name)
		return found, true, err
	}
	filter := client.GangFilter{Limit: MaxCandidates}
	if intent == ToChange {
		filter.Sort = client.SortActive // a refusal must list the gangs that can be changed
	}
	all, err := ListNamed(ctx, c, name, filter)
	switch {
	case err != nil:
		return Target{}, false, err
	case len(all.Gangs) > 0 && intent != ToShow && SearchError(own) != nil:
		return Target{}, true, fmt.Errorf("%w\n  Your own gang may be archived, and %w", ForeignError(c, name, all), SearchError(own))
	case len(all.Gangs) > 0:
		found, err := lookupForeignName(ctx, c, name, intent, all)
		return found, true, err
	case all.Incomplete != "" && len(recent) == 0:
		return Target{}, false, fmt.Errorf("no recent gang matches %q, and %w", name, all.Incomplete)
	case intent == ToChange && SearchError(all) != nil:
		return Target{}, false, fmt.Errorf("%q may be the name of an archived gang, and %w; use a full name or ID", name, SearchError(all))
	}
	return Target{}, false, nil
}

// ownTarget selects the caller's gang with a name.
func ownTarget(ctx context.Context, c *client.Client, own client.Gang, name string) (Target, error) {
	found, err := groupTarget(ctx, c, own, name)
	if err == nil && own.State.Terminal() {
		found.note, err = newerRunNote(ctx, c, own, name)
	}
	return found, err
}

// lookupForeignName selects among all gangs with a name, none of which has the caller as its owner.
func lookupForeignName(ctx context.Context, c *client.Client, name string, intent Intent, all client.Gangs) (Target, error) {
	first := all.Gangs[0]
	unclaimed, err := isOnlyUnclaimed(ctx, c, name, all)
	switch {
	case err != nil:
		return Target{}, err
	case unclaimed:
		return groupTarget(ctx, c, first, name)
	case intent != ToShow:
		return Target{}, ForeignError(c, name, all)
	}
	found, err := groupTarget(ctx, c, first, name)
	found.note = foreignNote(view.GroupID(first), first)
	return found, err
}

// groupTarget selects a gang's array or, without one, the gang.
func groupTarget(ctx context.Context, c *client.Client, g client.Gang, arg string) (Target, error) {
	if g.Array != nil {
		return arrayTarget(ctx, c, g.Array.ID, arg)
	}
	return Target{ID: g.ID}, nil
}

// lookupPrefix looks up an ID prefix, and prefers the caller's gangs. recent holds all users' matches that are not
// archived.
func lookupPrefix(ctx context.Context, c *client.Client, prefix string, intent Intent, recent client.Gangs) (Target, error) {
	filter := client.GangFilter{Prefix: prefix, Owner: client.OwnerMe, Limit: maxPrefixMatches, SkipArchive: len(recent.Gangs) > 0}
	own, err := ListPages(ctx, c, filter, maxLookupPages)
	if err == nil && len(own.Gangs) == 0 && filter.SkipArchive {
		filter.SkipArchive = false
		own, err = ListPages(ctx, c, filter, maxLookupPages)
	}
	if err != nil {
		return Target{}, err
	}
	if len(own.Gangs) > 0 {
		return selectByPrefix(ctx, c, prefix, own)
	}
	all := recent
	if len(all.Gangs) == 0 {
		all, err = ListPages(ctx, c, client.GangFilter{Prefix: prefix, Limit: maxPrefixMatches}, maxLookupPages)
	}
	switch {
	case err != nil:
		return Target{}, err
	case len(all.Gangs) > 0 && intent != ToShow:
		return Target{}, ForeignError(c, prefix, all)
	}
	found, err := selectByPrefix(ctx, c, prefix, all)
	if len(all.Gangs) > 0 && found.Array != nil {
		found.note = foreignNote(found.Array.ID, all.Gangs[0])
	} else if len(all.Gangs) > 0 && found.ID != "" {
		found.note = foreignNote(found.ID, all.Gangs[0]) // if only one match is active, the list starts with it
	}
	return found, err
}

// selectByPrefix selects the only match or, of several, the only active one.
func selectByPrefix(ctx context.Context, c *client.Client, prefix string, list client.Gangs) (Target, error) {
	if len(list.Gangs) == 0 {
		if _, parseErr := gang.ParseID(prefix); parseErr == nil {
			return Target{ID: prefix}, nil // the agent reports that it does not exist
		}
		return Target{NoSingleGang: fmt.Errorf("%w %q", ErrNoMatch, prefix)}, nil
	}
	first := list.Gangs[0] // active gangs come first
	other := func(g client.Gang) bool {
		return g.State.Terminal() == first.State.Terminal() && view.GroupID(g) != view.GroupID(first)
	}
	if first.Array != nil && strings.HasPrefix(gang.ID(first.Array.ID).Name()+"-", prefix) && !slices.ContainsFunc(list.Gangs, other) {
		if found, err := arrayTarget(ctx, c, first.Array.ID, prefix); !IsNotFound(err) {
			return found, err
		}
	}
	return onlyGang(prefix, list), nil
}

func arrayTarget(ctx context.Context, c *client.Client, id, arg string) (Target, error) {
	a, err := c.Array(ctx, id)
	if err != nil {
		return Target{}, err
	}
	found := onlyGang(arg, client.Gangs{Gangs: a.Gangs})
	found.Array = &a
	return found, nil
}

func onlyGang(arg string, list client.Gangs) Target {
	active := slices.DeleteFunc(slices.Clone(list.Gangs), func(g client.Gang) bool { return g.State.Terminal() })
	switch {
	case len(list.Gangs) == 1:
		return Target{ID: list.Gangs[0].ID}
	case len(active) == 1:
		return Target{ID: active[0].ID}
	}
	return Target{NoSingleGang: NewAmbiguousError("gangs", arg, false, list, func(g client.Gang) string { return g.ID })}
}

// NewAmbiguousError returns the error for an argument that matches all gangs in list. id returns the ID to show for
// each.
func NewAmbiguousError(what, arg string, isName bool, list client.Gangs, id func(client.Gang) string) error {
	e := &AmbiguousError{Noun: what, Prefix: arg, isName: isName, Total: max(list.Total, len(list.Gangs))}
	for _, g := range list.Gangs[:min(len(list.Gangs), MaxCandidates)] {
		e.Candidates = append(e.Candidates, display.Clean(fmt.Sprintf("%s  %s", id(g), g.State)))
	}
	return e
}

// GangsOf returns the target's gang, or the elements of its array.
func GangsOf(ctx context.Context, c *client.Client, found Target) ([]client.Gang, error) {
	if found.Array != nil {
		return found.Array.Gangs, nil
	}
	id, err := found.GangID()
	if err != nil {
		return nil, err
	}
	g, err := c.Gang(ctx, id)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", id, err)
	}
	return []client.Gang{g}, nil
}
