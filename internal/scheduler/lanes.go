package scheduler

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// access says which lanes of other models a gang may evict. Each level includes those before it.
type access int

const (
	// spareLanes are beyond their model's demand, or have been idle for as long as a load takes.
	spareLanes access = iota
	// unheldLanes excludes the lanes within a model's min_warm, and those within their
	// minimum tenure while gangs are queued for them.
	unheldLanes
	// warmupLanes excludes only min_warm. A warm-up does not use its own model's lanes.
	warmupLanes
	allLanes
)

// laneClaim values other models' lanes for the gangs of one shape and tier.
type laneClaim struct {
	e      *Engine
	tier   *tier
	shape  *shape
	access access
	// contended is set if the pending gangs request more GPUs than are free.
	contended bool
	// leading is how long a front gang has led its tier.
	leading time.Duration
}

func newLaneClaim(e *Engine, t *tier, s *shape, a access) laneClaim {
	return laneClaim{e: e, tier: t, shape: s, access: a, contended: e.models.keepsWarm() && e.cache.contention().contended()}
}

// backfillClaim is the claim of a gang that is not at the front of its tier.
func backfillClaim(e *Engine, t *tier, s *shape) laneClaim {
	if s.loadMatters {
		return newLaneClaim(e, t, s, spareLanes)
	}
	return newLaneClaim(e, t, s, allLanes)
}

// lane is an idle warm lane.
type lane struct {
	node *cluster.Node
	cluster.WarmSet
	value *poolValue
	// minimum is set if its model's min_warm needs it.
	minimum bool
}

// poolValue is what the lanes of a pool have in common.
type poolValue struct {
	pool       cluster.Pool
	load, wake time.Duration
	// copyCost is the expected waste, in seconds, of dropping one copy from host RAM.
	copyCost float64
	// need is the probability that the pool's gangs need its last lane.
	need float64
	// surplus is set if its model has long had more lanes than its fair share.
	surplus bool
	// It can spare a lane for the tiers before spareFor, and has gangs queued from queuedIn on.
	// Both are ranks.
	spareFor, queuedIn int
	aboveMinimum       int
}

func valuePool(e *Engine, pool cluster.Pool) *poolValue {
	v := &poolValue{pool: pool, load: e.models.load(gang.LoadKeyOfLaneKey(pool.Model)), need: e.pools.Need(pool), aboveMinimum: e.pools.AboveMinimum(pool)}
	v.surplus = e.pools.SurplusFor(pool) > tuning.lastingSurplus*v.load
	if e.cluster.Parks() {
		v.wake = e.models.wake(gang.LoadKeyOfLaneKey(pool.Model))
		v.copyCost = e.pools.CopyNeed(pool) * (v.load - v.wake).Seconds()
	}
	for v.spareFor < len(e.tiers) && e.pools.Spare(pool, v.spareFor) {
		v.spareFor++
	}
	for _, t := range e.tiers {
		if slices.ContainsFunc(t.classes, func(c *class) bool { return c.wants(pool) && !e.cache.stuck(c.shape) }) {
			break
		}
		v.queuedIn++
	}
	return v
}

// wants reports whether a class has gangs that could use the lanes of a pool.
func (c *class) wants(pool cluster.Pool) bool {
	return c.gpus > 0 && c.shape.loadMatters && c.shape.uses(pool)
}

func listIdleLanes(e *Engine, lanes []lane) []lane {
	count := make(map[string]int)
	for n := range e.cluster.FreeNodes() {
		for _, s := range n.Loaded() {
			if !n.Free().Has(s.GPUs) || !gang.KeepsWeights(s.Model) {
				continue
			}
			l := lane{node: n, WarmSet: s, value: e.cache.poolValue(s.Pool())}
			if l.value.aboveMinimum != math.MaxInt {
				count[s.Model]++
				l.minimum = count[s.Model] > l.value.aboveMinimum
			}
			lanes = append(lanes, l)
		}
	}
	return lanes
}

// takeover is what it takes to evict a lane's model.
type takeover struct {
	// setup is the time until the gang's model is ready, and restart the time that the evicted
	// model would need to return.
	setup, restart time.Duration
	// switches is set if the lane survives, and wakes if no model has to be read either.
	switches, wakes bool
}

// takeover describes the eviction of a lane by a member of a width.
func (c *laneClaim) takeover(l *lane, width int) takeover {
	if l.RAM == nil || width != l.value.pool.Width || !l.Switches(c.shape.lane, l.GPUs) {
		return takeover{setup: c.shape.load, restart: l.value.load}
	}
	t := takeover{setup: c.shape.switchTime(l.RAM, c.e.now), restart: l.value.load, switches: true, wakes: l.RAM.Has(c.shape.lane)}
	if l.RAM.Slots > 0 {
		t.restart = l.value.wake
	}
	return t
}

// ramCost is the expected waste, in seconds, of the parked models that a takeover drops.
func (c *laneClaim) ramCost(l *lane, t takeover) (waste float64) {
	if l.RAM == nil || t.switches && (t.wakes || l.RAM.Loading != "" || !l.RAM.Full()) {
		return 0
	}
	least := l.value.copyCost
	for _, key := range l.RAM.Parked {
		cost := c.e.cache.poolValue(cluster.Pool{Model: key, Width: l.value.pool.Width}).copyCost
		waste, least = waste+cost, min(least, cost)
	}
	if t.switches {
		return least
	}
	return waste
}

// inTenure reports whether a lane keeps its model for gangs that are queued for it. The tenure
// bounds the share of time that switching takes, so it scales with the time of the switch.
func (c *laneClaim) inTenure(l *lane, t takeover, at int64) bool {
	v := l.value
	if v.queuedIn > c.tier.rank || c.shape.uses(v.pool) {
		return false
	}
	if t.wakes {
		return at-l.Loaded < int64(tuning.minTenure*t.restart) && c.leading < tuning.patience*t.setup
	}
	return c.e.now.UnixNano()-l.Loaded < int64(tuning.minTenure*v.load)
}

// needs returns the access that evicting a lane requires for a member of a width.
func (c *laneClaim) needs(l *lane, idle bool, width int) access {
	return c.needsAt(l, idle, c.takeover(l, width), c.e.now.UnixNano())
}

// needsAt is needs for a start at a later time.
func (c *laneClaim) needsAt(l *lane, idle bool, t takeover, at int64) access {
	// A lane that parks serves several models, so it is not spare for a load when one of them can spare it.
	shared := l.RAM != nil && len(l.RAM.Parked) > 0 && !t.wakes
	switch now, v := c.e.now.UnixNano(), l.value; {
	case l.minimum && len(c.e.runs.byID) == 0: // no other lane will be freed
		return unheldLanes
	case l.minimum:
		return allLanes
	case v.surplus && !shared, idle && (now-l.Released >= int64(t.setup) || !c.contended):
		return spareLanes
	case c.inTenure(l, t, at):
		return warmupLanes
	case c.tier.rank < v.spareFor && !shared:
		return spareLanes
	}
	return unheldLanes
}

// evicted calls visit for each lane with weights that a start on these GPUs would close or switch.
func (c *laneClaim) evicted(holds []reservation.Hold, visit func(l *lane, idle bool, t takeover)) {
	for _, h := range holds {
		n := h.Timeline.Node
		for _, s := range n.Loaded() {
			if s.GPUs&h.GPUs != 0 && (s.GPUs != h.GPUs || s.Model != c.shape.lane) && gang.KeepsWeights(s.Model) {
				l := &lane{node: n, WarmSet: s, value: c.e.cache.poolValue(s.Pool())}
				visit(l, n.Free().Has(s.GPUs), c.takeover(l, h.GPUs.Count()*btoi(s.GPUs == h.GPUs)))
			}
		}
	}
}

func (c *laneClaim) evicts(holds []reservation.Hold) (any bool) {
	if c.e.models.keepsWarm() {
		c.evicted(holds, func(*lane, bool, takeover) { any = true })
	}
	return any
}

// allows reports whether the gang may evict the lanes that it would reserve.
func (c *laneClaim) allows(r *reservation.Reservation) bool {
	allowed, count := true, make(map[string]int)
	c.evicted(r.Holds, func(l *lane, idle bool, t takeover) {
		count[l.Model]++
		allowed = allowed && (c.access == allLanes || c.needsAt(l, idle, t, r.Start) <= c.access && count[l.Model] <= l.value.aboveMinimum)
	})
	return allowed
}

// costPerGPU is the expected waste, in seconds, of evicting a lane that its model may need:
// the gang's setup, and the one that takes the lane back. It includes the parked models that are lost.
func (c *laneClaim) costPerGPU(l *lane, idle bool, width int, t takeover) float64 {
	switch v, ram := l.value, c.ramCost(l, t); {
	case c.shape.uses(v.pool): // an elastic gang changes the width of its own lanes
		return ram + v.need*c.shape.load.Seconds()*float64(width)/float64(v.pool.Width)
	case c.needsAt(l, idle, t, c.e.now.UnixNano()) == spareLanes:
		return ram
	default:
		return ram + v.need*(t.setup+t.restart).Seconds()
	}
}

// evictionCost is the waste of a start on these GPUs, in GPU-seconds.
func (c *laneClaim) evictionCost(holds []reservation.Hold) (waste float64) {
	c.evicted(holds, func(l *lane, idle bool, t takeover) {
		waste += float64(l.GPUs.Count()) * c.costPerGPU(l, idle, holds[0].GPUs.Count(), t)
	})
	return waste
}

// leastEvictionCost is a lower bound on the evictionCost of a start on free GPUs.
func (c *laneClaim) leastEvictionCost(z *placement.Size) float64 {
	missing, cheapest := z.GPUs()-c.e.cluster.GPUs(cluster.Free), math.MaxFloat64
	for lanes := c.e.cache.idleLanes(); len(lanes) > 0; lanes = lanes[1:] {
		if l := &lanes[0]; l.value.pool != c.shape.pool(z) {
			if cost := c.costPerGPU(l, true, z.PerNode, c.takeover(l, z.PerNode)); cost > 0 {
				missing, cheapest = missing+l.value.pool.Width, min(cheapest, cost)
			}
		}
	}
	if missing <= 0 {
		return 0
	}
	return float64(missing) * cheapest
}

// forbids reports whether the gang may neither use nor evict an idle lane at a size.
func (c *laneClaim) forbids(l *lane, z *placement.Size) bool {
	return c.needs(l, true, z.PerNode) > c.access && l.value.pool != c.shape.pool(z)
}

// hideForbidden hides, within a cluster trial, the idle lanes that the gang may not take.
// It must come first in the trial.
func (c *laneClaim) hideForbidden(z *placement.Size) {
	if c.access == allLanes {
		return
	}
	for lanes := c.e.cache.idleLanes(); len(lanes) > 0; lanes = lanes[1:] {
		if l := &lanes[0]; c.forbids(l, z) {
			c.e.cluster.Take(l.node, l.GPUs, gang.Need{})
		}
	}
}

// rankedLane is an idle lane with what evicting it would cost one gang.
type rankedLane struct {
	*lane
	needs access
	setup time.Duration
	loss  float64
}

func (c *laneClaim) rank(l *lane, width int) rankedLane {
	t := c.takeover(l, width)
	return rankedLane{l, c.needs(l, true, width), t.setup, l.value.need*float64(t.restart) + c.ramCost(l, t)*float64(time.Second)}
}

// compare orders idle lanes from the least valuable.
func (a rankedLane) compare(b rankedLane) int {
	return cmp.Or(cmp.Compare(a.needs, b.needs), cmp.Compare(a.setup, b.setup), cmp.Compare(a.loss, b.loss))
}

// reveal calls try with more and more free GPUs visible, until it returns true: first those
// without weights and the gang's own lanes, then the lanes that it may evict, least valuable first.
func (c *laneClaim) reveal(z *placement.Size, try func() (done bool)) {
	nodes, lanes := c.e.cluster, c.e.cache.idleLanes()
	defer nodes.Rollback(nodes.Mark())
	var hidden []rankedLane
	for i := range lanes {
		l := &lanes[i]
		if own := l.value.pool == c.shape.pool(z); !own || c.access == warmupLanes {
			if nodes.Take(l.node, l.GPUs, gang.Need{}); !own && !c.forbids(l, z) && (!z.Parked || l.RAM.Has(z.Warm)) {
				hidden = append(hidden, c.rank(l, z.PerNode))
			}
		}
	}
	if try() {
		return
	}
	slices.SortStableFunc(hidden, rankedLane.compare)
	for i, l := range hidden {
		nodes.Release(l.node, l.GPUs, gang.Need{})
		if (i+1 == len(hidden) || l.compare(hidden[i+1]) != 0) && try() {
			return
		}
	}
}
