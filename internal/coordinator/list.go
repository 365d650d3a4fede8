package coordinator

import (
	"cmp"
	"slices"
	"time"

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
	var array listRow // its elements have consecutive Seqs
	for _, g := range scan {
		if !want.Takes(&g.rec) || !want.TakesSpec(g.spec) || want.Code != "" && v.describeInto(g, false, reasons, &wait).Code != want.Code {
			continue
		}
		position := 0
		if want.Order == gang.QueueOrder {
			position = reasons.Position(g.rec.ID)
		}
		row := listRow{gang: g, key: want.Order.Cursor(&g.rec, position)}
		if array.gang != nil && (g.rec.Array == nil || g.rec.Array.ID != array.gang.rec.Array.ID) {
			found.add(array)
			array = listRow{}
		}
		if want.GroupArrays && g.rec.Array != nil {
			array.include(row)
		} else {
			found.add(row)
		}
	}
	if array.gang != nil {
		found.add(array)
	}
	found.trim()
	out := Listing{make([]gang.Status, len(found.rows)), found.total}
	waits := make([]gang.WaitReason, len(found.rows))
	for i, row := range found.rows {
		out.Gangs[i] = v.describeInto(row.gang, false, reasons, &waits[i])
		out.Gangs[i].Elements = row.elements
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
	// elements is set in the row of an array.
	elements []gang.ElementState
}

// include adds an element to the row of its array, which sorts like its first element.
func (r *listRow) include(element listRow) {
	if r.gang == nil || element.key.Compare(r.key) < 0 {
		r.gang, r.key = element.gang, element.key
	}
	r.elements = append(r.elements, gang.ElementState{Seq: element.gang.rec.Seq, State: element.gang.rec.State})
}

func (p *listPage) add(row listRow) {
	p.total++
	key := row.key
	if p.after != nil && key.Compare(*p.after) <= 0 || p.before != nil && key.Compare(*p.before) >= 0 {
		return
	}
	if p.rows = append(p.rows, row); len(p.rows)/2 > p.limit {
		p.trim()
	}
}

func (p *listPage) trim() {
	slices.SortFunc(p.rows, func(a, b listRow) int { return a.key.Compare(b.key) })
	if len(p.rows) > p.limit {
		p.rows, p.before = p.rows[:p.limit], new(p.rows[p.limit].key)
	}
}

// EndHours returns the hours in which the finished gangs in Consul ended.
func (v View) EndHours() []time.Time {
	hours := make(gang.HourSet)
	for _, g := range v.core.gangs.all() {
		if g.rec.State.Terminal() {
			hours.Add(g.rec.Times.Ended)
		}
	}
	return hours.Sorted()
}
