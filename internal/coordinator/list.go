package coordinator

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Listing is a page of gangs, and the number of matches on all pages.
type Listing struct {
	Gangs []gang.Status
	Total int
}

// List runs in the leader's loop, so it sorts and describes little more than one page.
func (v View) List(want gang.Selection) Listing {
	reasons := v.core.engine.Explainer(v.core.now)
	found := listPage{limit: want.Limit, after: v.refreshCursor(want.After, reasons)}
	scan := slices.All(v.core.gangs.all())
	if want.Order == gang.NewestFirst {
		scan = slices.Backward(v.core.gangs.all())
	}
	var wait gang.WaitReason
	for _, g := range scan {
		if !want.Takes(&g.rec) || !want.TakesModel(g.spec) || want.Code != "" && v.describeInto(g, false, reasons, &wait).Code != want.Code {
			continue
		}
		position := 0
		if want.Order == gang.QueueOrder {
			position = reasons.Position(g.rec.ID)
		}
		found.add(g, want.Order.Cursor(&g.rec, position))
	}
	found.trim()
	out := Listing{make([]gang.Status, len(found.rows)), found.total}
	waits := make([]gang.WaitReason, len(found.rows))
	for i, row := range found.rows {
		out.Gangs[i] = v.describeInto(row.gang, false, reasons, &waits[i])
	}
	return out
}

// refreshCursor follows a cursor's gang as the queue advances. Its old position would skip as
// many gangs as have started since the previous page.
func (v View) refreshCursor(c *gang.Cursor, reasons *scheduler.Explainer) *gang.Cursor {
	if c == nil || c.Position == 0 {
		return c
	}
	all, moved := v.core.gangs.all(), *c
	if i, found := slices.BinarySearchFunc(all, uint64(c.Seq), func(g *entry, seq uint64) int { return cmp.Compare(g.rec.Seq, seq) }); found {
		moved.Position = cmp.Or(reasons.Position(all[i].rec.ID), c.Position)
	}
	return &moved
}

// listPage keeps the gangs with the smallest keys after a cursor.
type listPage struct {
	limit, total int
	// Keys outside these bounds cannot be on the page. Either may be nil.
	after, before *gang.Cursor
	rows          []listRow
}

type listRow struct {
	gang *entry
	key  gang.Cursor
}

func (p *listPage) add(g *entry, key gang.Cursor) {
	p.total++
	if p.after != nil && key.Compare(*p.after) <= 0 || p.before != nil && key.Compare(*p.before) >= 0 {
		return
	}
	if p.rows = append(p.rows, listRow{g, key}); len(p.rows)/2 > p.limit {
		p.trim()
	}
}

func (p *listPage) trim() {
	slices.SortFunc(p.rows, func(a, b listRow) int { return a.key.Compare(b.key) })
	if len(p.rows) > p.limit {
		p.rows, p.before = p.rows[:p.limit], new(p.rows[p.limit].key)
	}
}
