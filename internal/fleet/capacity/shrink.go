package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
)

// recentMinimum tracks the lowest recent value of a count. Element n is the time since which the count has been greater than n.
type recentMinimum []time.Time

// observe returns the lowest count within a period that ends now.
func (w *recentMinimum) observe(now time.Time, count int, period time.Duration) (lowest int) {
	*w = (*w)[:min(count, len(*w))]
	for len(*w) < count {
		*w = append(*w, now)
	}
	for lowest < count && now.Sub((*w)[lowest]) >= period {
		lowest++
	}
	return lowest
}

// wantedAfterDrains returns the wanted count once the current drains have ended.
func (inv *inventory) wantedAfterDrains() int {
	return inv.wanted() - inv.countNodes(draining, evicting)
}

// retainForLoad marks the ready machines that the present load needs. Machines that are not ready yet do not count,
// so a node stays until its replacement has booted.
func (r *round) retainForLoad() {
	var ls loads
	for i := range r.Demand.Running {
		if g := &r.Demand.Running[i]; !r.outlasts(g) {
			ls = ls.plus(r.classOf(g), throughput(g, r.Demand.Cluster))
		}
	}
	f := &r.forecast.prediction
	missing := f.gpus + f.headroom - ls.total()
	ls = r.plusForecast(ls, max(0, missing))
	a := r.newAllocation(ls.total())
	a.readyOnly = true
	for _, l := range ls.constrainedFirst() {
		a.useExisting(&l)
	}
	// The tolerance applies only to pools that still carry load.
	for _, l := range r.plusForecast(nil, f.tolerance+min(0, missing)) {
		for _, o := range l.class.offers {
			if slices.ContainsFunc(o.machines, func(m *machine) bool { return m.needed }) {
				a.use(&l, &o, o.machines, false)
			}
		}
	}
}

// shrink drains the least valuable machines that have been surplus for long enough.
func (r *round) shrink(s *source) {
	inv := s.pool
	if inv.Forecasting && !r.forecast.settled() { // A new leader has no arrival history yet.
		return
	}
	inv.Forecasting = r.forecast.settled() && r.forecast.prediction.gpus > 0
	var surplus []*machine
	for _, m := range slices.Backward(s.machines) {
		if m.node != nil && !m.needed && !m.booked && !m.Foreign && !m.Reserved && (m.longHeldGPUs == 0 || r.consolidate(m)) {
			surplus = append(surplus, m)
		}
	}
	n := inv.surplus.observe(r.Now, len(surplus), r.cfg.ScaleDownAfter)
	n = max(0, min(n, inv.countNodes(serving)-inv.Min))
	inv.surplus = inv.surplus[n:]
	for _, m := range surplus[:n] {
		stage := draining
		if m.longHeldGPUs > 0 {
			stage = evicting
		}
		inv.setStage(m.ID, stage, r.Now)
		inv.drainReason = fmt.Sprintf("nodes were not needed for %s", r.cfg.ScaleDownAfter)
	}
}

// consolidate reports whether all gangs of a machine can checkpoint and move to machines that are kept anyway. If so,
// it reserves those machines.
func (r *round) consolidate(m *machine) bool {
	if len(r.Demand.Pending) > 0 || slices.ContainsFunc(m.gangs, func(g *scheduler.GangDemand) bool {
		return g.Spec.Checkpoint == nil || g.Spec.Pinned || len(g.Placement) > 1
	}) {
		return false
	}
	moved := make(map[*machine]int)
	for _, g := range m.gangs {
		if !r.findDestination(r.classOf(g), m, moved) {
			return false
		}
	}
	for to, slots := range moved {
		to.take(slots, r.horizon, true)
		to.spareGPUs -= float64(slots)
		to.needed = true
	}
	m.spareGPUs = 0
	return true
}

func (r *round) findDestination(c *class, from *machine, moved map[*machine]int) bool {
	for i := range c.offers {
		o := &c.offers[i]
		for _, to := range o.machines {
			if to.spareGPUs < 1 || to == from || to.node == nil || o.pool != nil && to.longHeldGPUs == 0 {
				continue
			}
			if slots := moved[to] + o.slots; to.spareGPUs >= float64(slots) && to.freeAfter[slots-1] == 0 && r.fits(c, o, to) {
				moved[to] = slots
				return true
			}
		}
	}
	return false
}

// enforceLimits evicts the nodes that exceed a lowered maximum or cost limit, starting with the pool that has the
// highest price per GPU.
func (r *round) enforceLimits() {
	cost := 0.0
	for _, s := range r.pools {
		r.evictWhile(s, "the pool is above its maximum", func(size int) bool { return size > s.pool.Max })
		cost += float64(s.pool.wantedAfterDrains()) * s.pool.Price
	}
	if r.cfg.MaxHourlyCost == 0 {
		return
	}
	perGPU := func(s *source) float64 { return s.pool.Price / float64(s.shape.GPUs) }
	for _, s := range slices.SortedStableFunc(slices.Values(r.pools), func(a, b *source) int { return cmp.Compare(perGPU(b), perGPU(a)) }) {
		inv := s.pool
		cost -= float64(inv.wantedAfterDrains()) * inv.Price
		r.evictWhile(s, "the fleet is above max_hourly_cost", func(size int) bool {
			return size > inv.Min && cost+float64(size)*inv.Price > r.cfg.MaxHourlyCost+epsilon
		})
		cost += float64(inv.wantedAfterDrains()) * inv.Price
	}
}

func (r *round) evictWhile(s *source, reason string, tooLarge func(size int) bool) {
	for i, size := len(s.machines)-1, s.pool.wantedAfterDrains(); i >= 0 && tooLarge(size); i-- {
		if m := s.machines[i]; m.node != nil && !m.Foreign {
			s.pool.setStage(m.ID, evicting, r.Now)
			s.machines = slices.Delete(s.machines, i, i+1)
			s.pool.drainReason = reason
			size--
		}
	}
}

// occupiedUploadWait limits how long the uploads of occupied nodes delay scale-in, because a busy pool may always
// have an upload. If such a node empties just as the autoscaler acts, the guard in gangd-autoscaler prevents its
// removal.
const occupiedUploadWait = 30 * time.Minute

// uploadingNode returns a node of the pool that has output to upload, or "". While there is one, the pool must keep
// its size. The autoscaler removes any node without allocations, so it could remove this one instead of a released
// node.
func (r *round) uploadingNode(inv *inventory) string {
	nodes := r.nodes[inv.Name]
	if !slices.ContainsFunc(nodes, func(n Node) bool { return n.Uploading }) {
		inv.uploadsSince = time.Time{}
	} else if inv.uploadsSince.IsZero() {
		inv.uploadsSince = r.Now
	}
	for _, n := range nodes {
		if n.Uploading && (!n.Occupied || r.Now.Sub(inv.uploadsSince) < occupiedUploadWait) {
			return n.ID
		}
	}
	return ""
}

// release lowers the wanted count for each node that is empty at least one round after its drain started.
func (r *round) release(s *source) {
	inv := s.pool
	// A lower count would cancel an order that the autoscaler has not seen yet.
	unseen := slices.ContainsFunc(inv.Orders, func(o Order) bool { return o.Status == placed && r.Now.Sub(o.At) < autoscalerDelay })
	uploading := r.uploadingNode(inv) != ""
	for _, n := range r.nodes[inv.Name] {
		m := inv.Members[n.ID]
		clusterNode := r.Demand.Cluster.Node(n.ID)
		if uploading && m.Stage == released && !n.Ineligible {
			inv.setStage(n.ID, draining, r.Now)
		}
		if m.Stage != draining && m.Stage != evicting || !r.Now.After(m.Since) {
			continue
		}
		switch empty := !n.Occupied && (clusterNode == nil || clusterNode.Used() == 0); {
		case empty && !unseen && !uploading:
			inv.setStage(n.ID, released, r.Now)
		case !empty && m.Stage == draining && r.Now.Sub(m.Since) > r.horizon:
			inv.setStage(n.ID, evicting, r.Now)
		}
	}
	inv.abandonForStuck(r.Now)
	// Unfilled orders are abandoned only in an empty pool. Otherwise the lower count would remove existing nodes.
	if idle := len(r.Demand.Pending) == 0 && s.limit == ""; idle && len(inv.Members) == 0 && !slices.ContainsFunc(inv.Orders, Order.expected) {
		inv.abandon(r.Now, inv.wanted()-inv.Min)
	}
}
