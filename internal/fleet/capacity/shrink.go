package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
)

// recentMinimum tracks the lowest recent value of a count. Element n is the time since which the count has been greater than n.
type lowWater []time.Time

// observe returns the lowest count within a period that ends now.
func (w *lowWater) observe(now time.Time, count int, period time.Duration) (lowest int) {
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
func (v *inventory) staying() int { return v.wanted() - v.countMembers(draining, evicting) }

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
	v := s.pool
	if v.Forecasting && !r.forecast.settled() { // A new leader has no arrival history yet.
		return
	}
	v.Forecasting = r.forecast.settled() && r.forecast.prediction.gpus > 0
	var surplus []*machine
	for _, m := range slices.Backward(s.machines) {
		if m.node != nil && !m.needed && !m.booked && !m.Foreign && (m.held == 0 || r.consolidate(m)) {
			surplus = append(surplus, m)
		}
	}
	n := v.surplus.observe(r.Now, len(surplus), r.cfg.ScaleDownAfter)
	n = max(0, min(n, v.countMembers(serving)-v.Min))
	v.surplus = v.surplus[n:]
	for _, m := range surplus[:n] {
		stage := draining
		if m.held > 0 {
			stage = evicting
		}
		v.setStage(m.ID, stage, r.Now)
		v.drainReason = fmt.Sprintf("nodes were not needed for %s", r.cfg.ScaleDownAfter)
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
		to.spare = to.spare - float64(slots)
		to.needed = true
	}
	m.spare = 0
	return true
}

func (r *round) findDestination(c *class, from *machine, moved map[*machine]int) bool {
	for i := range c.offers {
		o := &c.offers[i]
		for _, to := range o.machines {
			if to.spare < 1 || to == from || to.node == nil || o.pool != nil && to.held == 0 {
				continue
			}
			if slots := moved[to] + o.slots; to.spare >= float64(slots) && to.free[slots-1] == 0 && r.fits(c, o, to) {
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
		cost += float64(s.pool.staying()) * s.pool.Price
	}
	if r.cfg.MaxHourlyCost == 0 {
		return
	}
	perGPU := func(s *source) float64 { return s.pool.Price / float64(s.shape.GPUs) }
	for _, s := range slices.SortedStableFunc(slices.Values(r.pools), func(a, b *source) int { return cmp.Compare(perGPU(b), perGPU(a)) }) {
		v := s.pool
		cost -= float64(v.staying()) * v.Price
		r.evictWhile(s, "the fleet is above max_hourly_cost", func(size int) bool {
			return size > v.Min && cost+float64(size)*v.Price > r.cfg.MaxHourlyCost+epsilon
		})
		cost += float64(v.staying()) * v.Price
	}
}

func (r *round) evictWhile(s *source, reason string, tooLarge func(size int) bool) {
	for i, size := len(s.machines)-1, s.pool.staying(); i >= 0 && tooLarge(size); i-- {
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
func (r *round) uploader(v *inventory) string {
	nodes := r.nodes[v.Name]
	if !slices.ContainsFunc(nodes, func(n Node) bool { return n.Uploading }) {
		v.uploadsSince = time.Time{}
	} else if v.uploadsSince.IsZero() {
		v.uploadsSince = r.Now
	}
	for _, n := range nodes {
		if n.Uploading && (!n.Occupied || r.Now.Sub(v.uploadsSince) < occupiedUploadWait) {
			return n.ID
		}
	}
	return ""
}

// release lowers the wanted count for each node that is empty at least one round after its drain started.
func (r *round) release(s *source) {
	v := s.pool
	// A lower count would cancel an order that the autoscaler has not seen yet.
	unseen := slices.ContainsFunc(v.Orders, func(o Order) bool { return o.Status == placed && r.Now.Sub(o.At) < actuatorDelay })
	held := r.uploader(v) != ""
	for _, n := range r.nodes[v.Name] {
		m := v.Members[n.ID]
		seen := r.Demand.Cluster.Node(n.ID)
		if held && m.Stage == released && !n.Ineligible {
			v.setStage(n.ID, draining, r.Now)
		}
		if m.Stage != draining && m.Stage != evicting || !r.Now.After(m.Since) {
			continue
		}
		switch empty := !n.Occupied && (seen == nil || seen.Used() == 0); {
		case empty && !unseen && !held:
			v.setStage(n.ID, released, r.Now)
		case !empty && m.Stage == draining && r.Now.Sub(m.Since) > r.horizon:
			v.setStage(n.ID, evicting, r.Now)
		}
	}
	v.abandonForStuck(r.Now)
	// Unfilled orders are abandoned only in an empty pool. Otherwise the lower count would remove existing nodes.
	if idle := len(r.Demand.Pending) == 0 && s.limit == ""; idle && len(v.Members) == 0 && !slices.ContainsFunc(v.Orders, Order.expected) {
		v.abandon(r.Now, v.wanted()-v.Min)
	}
}
