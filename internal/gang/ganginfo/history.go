package ganginfo

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// ElementState is one element of an array that a list shows as a single row.
type ElementState struct {
	Seq   uint64
	State gang.State
}

// ArchivePage is a page of archived gangs.
type ArchivePage struct {
	Gangs []Status
	// Next is the cursor at which the search stopped. It is nil if there are no further matches.
	Next *Cursor
	// Indexing means that the archive's index is still being built, so gangs that an earlier release archived may be missing.
	Indexing bool
}

// MatchesFinished reports whether a finished gang can match the selection.
func (s *Selection) MatchesFinished() bool {
	return s.Code == "" && (len(s.States) == 0 || slices.ContainsFunc(s.States, gang.State.Terminal))
}

// FinishedSeq returns the Seq of the finished gang at a cursor. It returns 0 if c is nil or precedes all finished gangs.
func (o ListOrder) FinishedSeq(c *Cursor) uint64 {
	if c == nil || c.Section != o.Cursor(&gang.Record{State: gang.Succeeded}, 0).Section {
		return 0
	}
	return uint64(max(c.Seq, -c.Seq))
}

// Key returns the sort key of a row.
func (o ListOrder) Key(g *Status) Cursor { return o.Cursor(&g.Record, g.Position) }

// End returns the cursor at which a list continues after a row and all of the row's Elements.
func (o ListOrder) End(g *Status) Cursor {
	end := o.Key(g)
	if end.Position == 0 {
		for _, e := range g.Elements {
			end.Seq = max(end.Seq, o.Cursor(&gang.Record{Seq: e.Seq, State: g.State}, 0).Seq)
		}
	}
	return end
}

// Merge combines a page from Consul with a page from the archive. The archive must have been read last: a gang enters
// the archive before it leaves Consul, so it is then in at least one of the pages. added counts the archived rows
// that the page from Consul lacks.
func (o ListOrder) Merge(live []Status, archived ArchivePage) (rows []Status, added int) {
	archivedOnly := make(map[gang.ID]*Status, len(archived.Gangs))
	for i := range archived.Gangs {
		archivedOnly[archived.Gangs[i].rowID()] = &archived.Gangs[i]
	}
	rows = make([]Status, 0, len(live)+len(archivedOnly))
	for _, g := range live {
		if archivedRow := archivedOnly[g.rowID()]; archivedRow != nil {
			delete(archivedOnly, g.rowID())
			g.Elements = slices.Concat(g.Elements, archivedRow.Elements)
			slices.SortStableFunc(g.Elements, func(a, b ElementState) int { return cmp.Compare(a.Seq, b.Seq) })
			g.Elements = slices.CompactFunc(g.Elements, func(a, b ElementState) bool { return a.Seq == b.Seq })
		} else if archived.Next != nil && o.Key(&g).Compare(*archived.Next) > 0 {
			continue // archived gangs that were not searched yet may precede it
		}
		rows = append(rows, g)
	}
	for i := range archived.Gangs {
		if g := &archived.Gangs[i]; archivedOnly[g.rowID()] == g {
			rows = append(rows, *g)
		}
	}
	if len(archivedOnly) > 0 && len(live) > 0 {
		slices.SortStableFunc(rows, func(a, b Status) int { return o.Cursor(&a.Record, a.Position).Compare(o.Cursor(&b.Record, b.Position)) })
	}
	return rows, len(archivedOnly)
}

func (s *Status) rowID() gang.ID {
	if len(s.Elements) > 0 {
		return s.Array.ID
	}
	return s.ID
}
