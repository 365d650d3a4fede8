package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

const (
	// gangBudget is the maximum number of index entries that one list of gangs examines.
	gangBudget = 20_000
	// maxNameScopes is the maximum number of tenants whose entries for one name are merged. If more tenants use a
	// name, the query filters the list of all gangs instead.
	maxNameScopes = 32
	// maxSeqLead is how far a gang's Seq may be ahead of its acceptance time. It is ahead after a clock was set back.
	maxSeqLead = 10 * time.Minute
)

// tagsOf returns the signature of a filter's attributes. A gang's signature is the signature of the narrowest filter
// that matches the gang.
func tagsOf(want *ganginfo.Selection) (s signature) {
	s.add("tenant", want.Tenant)
	s.add("tier", want.Tier)
	s.add("template", want.Template)
	s.add("model", gang.ModelName(want.Model))
	s.add("submitter", want.Submitter)
	s.add("user", want.User)
	if want.Owner != nil {
		s.add("submitter", want.Owner.Token)
		s.add("user", want.Owner.User)
	}
	for key, value := range want.Labels {
		s.add("label", key+"="+value)
	}
	return s
}

// IndexKeys returns the keys of a gang's index entries. Redact does not change them.
func (a *Archive) IndexKeys(g *ganginfo.Status) []string {
	spec := cmp.Or(g.Spec, new(gang.Spec))
	e := entry{seq: g.Seq, accepted: g.Accepted, state: string(g.State), id: string(g.ID)}
	e.tags = tagsOf(&ganginfo.Selection{
		Tenant: g.Tenant, Tier: g.Tier, Template: g.Template, Model: spec.Model, Owner: new(spec.Owner()), Labels: spec.Labels,
	})
	if g.Array != nil {
		e.array = string(g.Array.ID)
	}
	name := g.Name()
	if video.IsGangName(name) { // each video gang has a unique generated name, so an index by name is useless
		name = ""
	}
	return a.collection().indexKeys(e, g.Tenant, name)
}

// List returns a page of the archived gangs that match want and sort after want.After. If until is not nil, it omits
// the gangs that sort after until. The returned gangs have no specifications or attempts.
func (a *Archive) List(ctx context.Context, want ganginfo.Selection, until *ganginfo.Cursor) (page ganginfo.ArchivePage, err error) {
	q := query[ganginfo.Status]{
		collection: a.collection(), limit: want.Limit, budget: gangBudget, oldestFirst: want.Order == ganginfo.OldestFirst,
		groupArrays: want.GroupArrays, accepts: gangFilter(want),
		row: func(ctx context.Context, entries []entry) (ganginfo.Status, bool, error) {
			return a.readRow(ctx, &want, entries)
		},
	}
	q.after, q.until = seqBounds(&want, until)
	page.Indexing, err = a.indexed.lacksEntries(ctx, a.collection())
	if err == nil {
		q.scopes, err = a.scopes(ctx, &want)
	}
	var last *entry
	if err == nil {
		page.Gangs, last, err = q.run(ctx)
	}
	if err != nil {
		return ganginfo.ArchivePage{}, fmt.Errorf("list archived gangs: %w", err)
	}
	if last != nil {
		page.Next = new(want.Order.Cursor(&gang.Record{Seq: last.seq, State: gang.Succeeded}, 0))
	}
	return page, nil
}

// seqBounds converts the cursors and the selection's time range to exclusive bounds on Seq.
func seqBounds(want *ganginfo.Selection, until *ganginfo.Cursor) (after, end uint64) {
	micros := func(millis int64) uint64 { return uint64(min(millis, maxSeq/1000)) * 1000 }
	lower := func(a, b uint64) uint64 { return min(cmp.Or(a, b), cmp.Or(b, a)) } // 0 means unbounded
	low := max(1, micros(want.Since)) - 1
	high := uint64(0)
	if want.Until != 0 {
		high = micros(want.Until) + uint64(maxSeqLead.Microseconds())
	}
	after = want.Order.FinishedSeq(want.After)
	end = want.Order.FinishedSeq(until)
	if want.Order == ganginfo.OldestFirst {
		return max(after, low), lower(end, high)
	}
	return lower(after, high), max(end, low)
}

// scopes returns the smallest part of the index that holds all matches.
func (a *Archive) scopes(ctx context.Context, want *ganginfo.Selection) ([]string, error) {
	c := a.collection()
	name := cmp.Or(want.Name, want.Array.Name())
	switch {
	case name == "" || video.IsGangName(name):
	case want.Tenant != "":
		return []string{c.nameScope(name, want.Tenant)}, nil
	default:
		if scopes, err := a.Store.Subfolders(ctx, c.nameFolder(name)); err != nil || len(scopes) <= maxNameScopes {
			return slices.DeleteFunc(scopes, func(key string) bool { return !strings.HasSuffix(key, "/") }), err
		}
	}
	return []string{c.tenantScope(want.Tenant)}, nil
}

// gangFilter returns a filter for the parts of a selection that can be checked from an index entry alone.
func gangFilter(want ganginfo.Selection) func(*entry) bool {
	tags := tagsOf(&want)
	want.Tenant = ""
	want.Tier = ""
	want.Template = ""
	return func(e *entry) bool {
		r := gang.Record{ID: gang.ID(e.id), State: gang.State(e.state), Accepted: e.accepted}
		if e.array != "" {
			r.Array = &gang.ArrayElement{ID: gang.ID(e.array)}
		}
		return e.tags.contains(&tags) && want.Matches(&r)
	}
}

// readRow reads the gang of the first entry as a row of a list, and reports whether it matches the selection. For a
// grouped array, the row also has the state of each entry.
func (a *Archive) readRow(ctx context.Context, want *ganginfo.Selection, entries []entry) (g ganginfo.Status, matches bool, _ error) {
	if err := a.collection().read(ctx, entries[0].id, &g); err != nil {
		return g, false, err
	}
	matches = g.Seq == entries[0].seq && want.Matches(&g.Record) && want.MatchesSpec(cmp.Or(g.Spec, new(gang.Spec)))
	g.Owner = g.Spec.Owner()
	g.Description = g.Spec.Description()
	g.Spec = nil
	g.Attempts = nil
	if want.GroupArrays && g.Array != nil {
		g.Elements = slices.Grow(g.Elements, len(entries))
		for _, e := range entries {
			g.Elements = append(g.Elements, ganginfo.ElementState{Seq: e.seq, State: gang.State(e.state)})
		}
	}
	return g, matches, nil
}
