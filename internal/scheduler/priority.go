package scheduler

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// priorityGuard keeps tier priority strict although gangs decline free GPUs to avoid a load.
// Before a lower tier takes GPUs, the pass is abandoned and repeated with every idle lane on
// offer to the higher tiers. Only a gang whose warm lanes are due before a load would end may
// still decline. The guard's state lasts for one decision.
type priorityGuard struct {
	// above is a rank: the offer is open to the tiers before it.
	above    int
	abandon  bool
	restarts int
}

// maxOffers bounds the restarts of a decision: after so many, an offer stays open.
const maxOffers = 16

func (g *priorityGuard) offeredTo(t *tier) bool { return t.rank < g.above }

// offer abandons the pass in favor of the tiers above t.
func (g *priorityGuard) offer(t *tier) {
	g.above, g.abandon = t.rank, true
	g.restarts++
}

// taken closes an offer that a tier has used, so that no more weights are evicted than necessary.
func (g *priorityGuard) taken(t *tier) {
	if g.offeredTo(t) && g.restarts < maxOffers {
		g.above = 0
	}
}

// restart reports, once, that the pass was abandoned.
func (g *priorityGuard) restart() bool {
	abandoned := g.abandon
	g.abandon = false
	return abandoned
}

// outranked reports whether higher tiers must be offered the free GPUs before w may take
// any. If so, it abandons the pass.
func (e *Engine) outranked(w *waiter) bool {
	if w.phase != byShare || !e.declinedAbove(w.tier) {
		return false
	}
	e.priority.offer(w.tier)
	return true
}

// nearlyFullFree is the share of free GPUs below which a cluster counts as nearly full. It
// bounds what defersToHigherTiers can leave idle.
const nearlyFullFree = 0.1

// defersToHigherTiers reports whether a tier's pooled gangs skip their turn instead of forcing an offer.
// On a nearly full cluster, the lanes that an offer would evict are soon needed by their own models.
func (e *Engine) defersToHigherTiers(t *tier) bool {
	return t.rank > 0 && float64(e.freeGPUs()) < nearlyFullFree*float64(e.capacity()) && e.declinedAbove(t)
}

// declinedAbove reports whether a higher tier declines free GPUs that it has not been offered.
func (e *Engine) declinedAbove(t *tier) bool {
	return t.rank > e.priority.above && e.keepsWarm() && slices.ContainsFunc(e.tiers[e.priority.above:t.rank], func(higher *tier) bool {
		return slices.ContainsFunc(higher.classes, e.declines)
	})
}

// declines reports whether a gang of a class fits on the free GPUs and has no warm lanes due.
func (e *Engine) declines(c *class) bool {
	fits := func(z placement.Size) bool { return e.placer.Fits(e.placer.Relax(z.Request), cluster.Free) }
	eager := func(w *waiter) bool { return w.warmDue != e.round && !e.aside(w) }
	return c.shape.pooled && slices.ContainsFunc(c.subqueues, func(q *subqueue) bool {
		return !e.capped(q.All()[0]) && slices.ContainsFunc(q.All(), eager)
	}) && slices.ContainsFunc(c.shape.sizes, fits)
}
