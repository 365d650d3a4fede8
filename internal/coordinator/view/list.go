package view

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// Listing is a page of gangs, and the number of matches on all pages.
type Listing struct {
	Gangs []ganginfo.Status
	Total int
}

// List returns a page of gangs. It runs in the leader's loop and must be fast, so it sorts and describes little more
// than that page.
func (v *Reader) List(selection ganginfo.Selection) Listing {
	explainer := v.src.Engine.Explainer(v.Now())
	found := listPage{limit: selection.Limit, after: v.refreshCursor(selection.After, explainer)}
	scan := slices.All(v.src.Gangs.All())
	if selection.Order == ganginfo.NewestFirst {
		scan = slices.Backward(v.src.Gangs.All())
	}
	var wait ganginfo.WaitReason
	var array listRow // the array being collected; its elements are adjacent, because they have consecutive Seqs
	for _, g := range scan {
		if !g.Matches(&selection) || selection.Code != "" && v.describeInto(g, false, explainer, &wait).Code != selection.Code {
			continue
		}
		position := 0
		if selection.Order == ganginfo.QueueOrder {
			position = explainer.Position(g.ID())
		}
		row := listRow{gang: g, key: g.Cursor(selection.Order, position)}
		if array.gang != nil && (g.Array() == nil || g.Array().ID != array.gang.Array().ID) {
			found.add(array)
			array = listRow{}
		}
		if selection.GroupArrays && g.Array() != nil {
			array.include(row)
		} else {
			found.add(row)
		}
	}
	if array.gang != nil {
		found.add(array)
	}
	found.trim()
	out := Listing{make([]ganginfo.Status, len(found.rows)), found.total}
	waits := make([]ganginfo.WaitReason, len(found.rows))
	for i, row := range found.rows {
		out.Gangs[i] = v.describeInto(row.gang, false, explainer, &waits[i])
		out.Gangs[i].Elements = row.elements
		out.Gangs[i].Owner = row.gang.Spec().Owner()
		out.Gangs[i].Description = row.gang.Spec().Description()
	}
	return out
}

// refreshCursor updates a cursor to the current queue position of its gang. The old position would skip as many gangs
// as have started since the previous page.
func (v *Reader) refreshCursor(c *ganginfo.Cursor, explainer *scheduler.Explainer) *ganginfo.Cursor {
	if c == nil || c.Position == 0 {
		return c
	}
	all := v.src.Gangs.All()
	moved := *c
	if i, found := slices.BinarySearchFunc(all, uint64(c.Seq), func(g *gangs.Gang, seq uint64) int { return cmp.Compare(g.Seq(), seq) }); found {
		moved.Position = cmp.Or(explainer.Position(all[i].ID()), c.Position)
	}
	return &moved
}

// listPage keeps the gangs with the smallest keys after a cursor.
type listPage struct {
	limit, total int
	// Keys outside these bounds cannot be on the page. Either may be nil.
	after, before *ganginfo.Cursor
	rows          []listRow
}

type listRow struct {
	gang *gangs.Gang
	key  ganginfo.Cursor
	// elements is set in the row of an array.
	elements []ganginfo.ElementState
}

// include adds an element to the row of its array, which sorts like its first element.
func (r *listRow) include(element listRow) {
	if r.gang == nil || element.key.Compare(r.key) < 0 {
		r.gang = element.gang
		r.key = element.key
	}
	r.elements = append(r.elements, ganginfo.ElementState{Seq: element.gang.Seq(), State: element.gang.State()})
}

func (p *listPage) add(row listRow) {
	p.total++
	key := row.key
	if p.after != nil && key.Compare(*p.after) <= 0 || p.before != nil && key.Compare(*p.before) >= 0 {
		return
	}
	p.rows = append(p.rows, row)
	if len(p.rows)/2 > p.limit {
		p.trim()
	}
}

func (p *listPage) trim() {
	slices.SortFunc(p.rows, func(a, b listRow) int { return a.key.Compare(b.key) })
	if len(p.rows) > p.limit {
		p.before = new(p.rows[p.limit].key)
		p.rows = p.rows[:p.limit]
	}
}

// Overview summarizes all gangs and idle lanes.
func (v *Reader) Overview() ganginfo.Overview {
	all := v.src.Gangs.All()
	out := ganginfo.Overview{Gangs: make([]ganginfo.Summary, len(all)), WarmModels: make(map[gang.LaneID]string)}
	explainer := v.src.Engine.Explainer(v.Now())
	for i, g := range all {
		out.Gangs[i] = v.summarize(g, explainer)
	}
	for _, l := range v.src.Lanes.All() {
		if l.Gang() == "" {
			out.WarmModels[l.ID()] = gang.ModelName(l.Model())
		}
	}
	return out
}

func (v *Reader) summarize(g *gangs.Gang, explainer *scheduler.Explainer) ganginfo.Summary {
	s := ganginfo.Summary{
		ID: g.ID(), State: g.State(), Tenant: g.Tenant(), Tier: g.Tier(), Template: g.Template(), GPUs: g.Size(), Held: g.Held(), Blocked: g.Blocked(),
		Spec: g.Spec(), Attempt: g.Attempt(), Why: g.Why(), Interrupted: v.interruptedAt(g),
	}
	if g.Spec() != nil {
		s.Model = gang.ModelName(g.Spec().Model)
	}
	if g.State().Terminal() {
		s.Since = g.Times().Ended
		s.Utilization = g.Utilization()
		return s
	}
	status := v.Describe(g, false, explainer)
	s.Position = status.Position
	s.Code = status.Code
	s.Reason = status.Reason
	s.Wait = status.Wait
	s.Telemetry = status.Telemetry
	s.IdleMillis = status.IdleMillis
	s.IdleWarning = status.IdleWarning
	s.Since = cmp.Or(g.Times().Queued, g.Accepted())
	if g.State().Placed() {
		s.Since = g.Times().Decided
		s.Step = g.Progress().Step
		s.Steps = g.Progress().Steps
	}
	return s
}

// interruptedAt returns when the stop that g.Why describes happened, or 0 unless another attempt follows that stop.
func (v *Reader) interruptedAt(g *gangs.Gang) int64 {
	if g.Restarting() {
		return gang.Millis(v.Now())
	}
	if g.Why() == "" || !ganginfo.IsRetrying(client.State(g.State())) {
		return 0
	}
	for _, a := range slices.Backward(g.Attempts()) {
		if a.Why != "" {
			return a.Ended
		}
	}
	return 0
}
