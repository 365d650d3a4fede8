package scheduler

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// adjust moves a start away from the GPUs that other gangs need or a kept gang has reserved, and from the gang's
// disfavored nodes.
func (c *chooser) adjust(f *placement.Result) *placement.Result {
	if c.gang.Spec.Warmup {
		return f
	}
	return c.avoidDisfavored(c.avoidKept(c.leaveWanted(f)))
}

// avoidKept leaves the GPUs of kept gangs in lower tiers alone if another placement is as
// good. Best fit prefers exactly the nodes that are draining for a wide gang, so a trickle
// of narrow gangs could otherwise postpone it forever.
func (c *chooser) avoidKept(f *placement.Result) *placement.Result {
	e := c.e
	var kept []*reservation.Reservation
	for _, t := range e.tiers {
		if k := t.kept; k.queued() && k.turn != c.order.id && k.reservation != nil && !e.cfg.Policy.Arrival {
			kept = append(kept, k.reservation)
		}
	}
	if !slices.ContainsFunc(kept, func(r *reservation.Reservation) bool { return r.Overlaps(f.Members) }) {
		return f
	}
	mark := e.cluster.Mark()
	c.lanes.hideForbidden(&f.Size)
	for _, r := range kept {
		for _, h := range r.Holds {
			if n := h.Timeline.Node; e.calendar.Timeline(n) == h.Timeline { // the node still exists
				e.cluster.Take(n, h.GPUs&n.Free(), gang.Need{})
			}
		}
	}
	other := e.placer.Place(c.timing, f.Size)
	if e.cluster.Rollback(mark); other == nil || !c.asGood(other, f) || e.obstacleTo(other).code != "" {
		return f
	}
	return other
}

// avoidDisfavored leaves as many disfavored nodes as free GPUs allow, worst first. It gives
// up warm lanes and a narrower domain for that.
func (c *chooser) avoidDisfavored(f *placement.Result) *placement.Result {
	if len(c.gang.Disfavor) == 0 {
		return f
	}
	size := f.Size
	size.Warm, size.Parked = "", false
	avoided := c.e.placer.Relax(size.Request).Avoid
	uses := func(f *placement.Result, nodes []string) bool {
		return slices.ContainsFunc(f.Members, func(m gang.Member) bool { return slices.Contains(nodes, m.Node) })
	}
	for _, id := range c.gang.Disfavor {
		z := size
		if z.Avoid = append(slices.Clone(avoided), id); uses(f, z.Avoid) {
			other := c.fit(z)
			if other == nil || uses(other, z.Avoid) {
				continue
			}
			f, other.Size = other, size
		}
		avoided = z.Avoid
	}
	return f
}
