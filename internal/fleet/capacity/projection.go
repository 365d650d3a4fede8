package capacity

import (
	"cmp"
	"container/heap"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// maxSkipped limits the machines that a round examines in vain while it searches for topologies. The limit is needed
// because the round runs in the leader's event loop.
const maxSkipped = 20_000

// projectQueue books the pending gangs, in order, on the present and expected nodes that are free first. It orders
// nodes for each gang that would otherwise start too late.
func (r *round) projectQueue() {
	for i := range r.Demand.Pending {
		g := &r.Demand.Pending[i]
		c := r.classOf(g)
		if r.projectOnDemand(g, c) {
			r.plan.AvoidSpot = append(r.plan.AvoidSpot, g.ID)
			continue
		}
		due := r.latestStart(g, c)
		reserved := !g.Start.IsZero() && g.Start.Sub(r.Now) <= due
		if r.project(g, c, due, !reserved) || reserved || r.projectSmaller(g, due) {
			continue
		}
		if c.blocked.Pool != "" {
			r.plan.Waits[g.ID] = *c.blocked
		}
	}
}

// latestStart returns how long a gang may wait before nodes are ordered for it.
func (r *round) latestStart(g *scheduler.GangDemand, c *class) time.Duration {
	// Short gangs share a new node until their combined work is as long as its boot time.
	due := max(c.boot, 2*c.boot-g.Work)
	if g.Work < c.boot && r.forecast.prediction.gpus > 0 {
		// coverForecast orders nodes for this backlog. A shorter limit here would override it in every burst.
		due = backlogBoots*c.boot - g.Work
	}
	due = max(due, g.TargetWait-r.forecast.waited(g.ID, r.Now))
	if slack, has := r.slack(g); has {
		due = max(c.boot, min(due, slack))
	}
	return due
}

// projectSmaller tries the smaller sizes of an elastic gang, largest first.
func (r *round) projectSmaller(g *scheduler.GangDemand, due time.Duration) bool {
	for _, size := range slices.Backward(g.Spec.Elastic) {
		if size.GPUs >= g.GPUs || !g.Resizable {
			continue
		}
		smaller := *g
		smaller.GPUs = size.GPUs
		smaller.Work = time.Duration(float64(g.Work) * g.Spec.SpeedAt(g.GPUs) / g.Spec.SpeedAt(size.GPUs))
		if r.project(&smaller, r.classOf(&smaller), due, true) {
			return true
		}
	}
	return false
}

// slack returns how long a gang can wait and still meet its deadline.
func (r *round) slack(g *scheduler.GangDemand) (slack time.Duration, has bool) {
	if r.Deadline == nil {
		return 0, false
	}
	deadline := r.Deadline(g.ID)
	return deadline.Sub(r.Now.Add(g.Work + g.Load)), !deadline.IsZero()
}

// projectOnDemand books a gang on on-demand nodes if a spot reclaim could make it miss its deadline, and reports
// whether it did. It does not if the wait for on-demand nodes would miss the deadline anyway.
func (r *round) projectOnDemand(g *scheduler.GangDemand, c *class) bool {
	slack, has := r.slack(g)
	if !has || slack >= deadlineMargin*r.horizon || !slices.ContainsFunc(c.offers, func(o offer) bool { return o.spot }) {
		return false
	}
	key := c.classKey
	key.spot = false
	c = r.classFor(key, g)
	return r.project(g, c, slack, c.boot <= slack)
}

// project books machines on which a gang starts within due, and reports whether it found any.
func (r *round) project(g *scheduler.GangDemand, c *class, due time.Duration, mayOrder bool) bool {
	if c.blocked != nil {
		return false
	}
	r.refill(c)
	var examined, found []candidate
	topology := r.topologyOf(c, mayOrder)
	for coll := r.newCollector(c, topology); found == nil; {
		next, ok := c.queue.popBy(due)
		if !ok {
			break
		}
		examined = append(examined, next)
		found = coll.add(next)
	}
	if found == nil && mayOrder {
		found = r.orderForGang(g, c, examined, due)
	}
	if found != nil {
		r.book(g, found)
		c.feasible = c.feasible || topology == c.topology
	}
	r.skipped += max(0, len(examined)-len(found))
	for _, s := range examined {
		s.cachedFreeAt = s.freeAt()
		heap.Push(c.queue, s)
	}
	return found != nil
}

// topologyOf returns the topology to enforce for a class. Once the round has exceeded maxSkipped, it enforces none.
// The exception is a class that has not fitted yet, for which ignoring the topology could order useless nodes.
func (r *round) topologyOf(c *class, mayOrder bool) gang.Topology {
	if r.skipped > maxSkipped && (c.feasible || !mayOrder) {
		return gang.Topology{}
	}
	return c.topology
}

// book reserves the found machines for a gang's run, and records the gang's wait if one of them has yet to arrive.
func (r *round) book(g *scheduler.GangDemand, found []candidate) {
	start := time.Duration(0)
	run := time.Duration(float64(g.Work) / speedOn(g, found[0].offer.shape.GPU))
	for _, f := range found {
		start = max(start, f.freeAt())
	}
	for _, f := range found {
		f.booked = true
		f.take(f.offer.slots, start+run, run > r.horizon)
	}
	if last := slices.MaxFunc(found, func(a, b candidate) int { return cmp.Compare(a.arrivesIn, b.arrivesIn) }); last.arrivesIn > 0 {
		pool := last.offer.name()
		r.plan.Waits[g.ID] = Wait{pool, r.Now.Add(last.arrivesIn), "nodes of pool " + pool + " are on their way"}
	}
}

// orderForGang orders the machines that a gang needs in addition to those in have. It uses the cheapest pool that can
// supply them all, or else several pools. It orders either all of the machines or none.
func (r *round) orderForGang(g *scheduler.GangDemand, c *class, have []candidate, due time.Duration) []candidate {
	var choices [][]*offer
	var usable []*offer
	for i := range c.offers {
		if o := &c.offers[i]; o.orderable() {
			choices = append(choices, []*offer{o})
			usable = append(usable, o)
		}
	}
	for _, first := range usable {
		if alike := slices.DeleteFunc(slices.Clone(usable), func(o *offer) bool { return o.shape.GPU != first.shape.GPU }); len(alike) > 1 && alike[0] == first {
			choices = append(choices, alike)
		}
	}
	for _, offers := range choices {
		coll := r.newCollector(c, r.topologyOf(c, true))
		for _, h := range have {
			coll.add(h)
		}
		if p, found := r.completeGang(c, coll, offers, due); found != nil {
			p.commit("nodes were ordered for pending gangs")
			return found
		}
	}
	c.blocked = &Wait{}
	if len(usable) > 0 {
		o := usable[0]
		c.blocked = &Wait{Pool: o.name(), Reason: fmt.Sprintf("pool %s cannot grow: %s", o.name(), o.limit)}
	}
	return nil
}

// completeGang adds machines to a purchase until the collector holds a whole gang.
func (r *round) completeGang(c *class, coll *collector, offers []*offer, due time.Duration) (*purchase, []candidate) {
	p := r.newPurchase()
	for _, o := range offers {
		limited := r.spotLimited(c, o)
		for {
			if limited && !p.withinSpotShare(o.source, len(offers) > 1, c.members()) {
				o.limit = "max_spot_share is reached"
				break
			}
			m := p.add(o.source)
			if m == nil {
				break
			}
			if next := (candidate{machine: m, offer: o}); r.fits(c, o, m) && next.freeAt() <= due {
				if found := coll.add(next); found != nil {
					return p, found
				}
			}
		}
	}
	return nil, nil
}
