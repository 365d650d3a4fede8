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
}

func newLaneClaim(e *Engine, t *tier, s *shape, a access) laneClaim {
	return laneClaim{e, t, s, a, e.models.keepsWarm() && e.cache.contention().contended()}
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
	pool cluster.Pool
	load time.Duration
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
			if !n.Free().Has(s.GPUs) {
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

// needs returns the access that evicting a lane requires.
func (c *laneClaim) needs(l *lane, idle bool) access {
	switch now, v := c.e.now.UnixNano(), l.value; {
	case l.minimum && len(c.e.runs.byID) == 0: // no other lane will be freed
		return unheldLanes
	case l.minimum:
		return allLanes
	case v.surplus, idle && (now-l.Released >= int64(c.shape.load) || !c.contended):
		return spareLanes
	case v.queuedIn <= c.tier.rank && !c.shape.uses(v.pool) && now-l.Loaded < int64(tuning.minTenure*v.load):
		return warmupLanes
	case c.tier.rank < v.spareFor:
		return spareLanes
	}
	return unheldLanes
}

// evicted calls visit for each lane that a start on these GPUs would close.
func (c *laneClaim) evicted(holds []reservation.Hold, visit func(l *lane, idle bool)) {
	for _, h := range holds {
		n := h.Timeline.Node
		for _, s := range n.Loaded() {
			if s.GPUs&h.GPUs != 0 && (s.GPUs != h.GPUs || s.Model != c.shape.lane) {
				visit(&lane{node: n, WarmSet: s, value: c.e.cache.poolValue(s.Pool())}, n.Free().Has(s.GPUs))
			}
		}
	}
}

func (c *laneClaim) evicts(holds []reservation.Hold) (any bool) {
	if c.e.models.keepsWarm() {
		c.evicted(holds, func(*lane, bool) { any = true })
	}
	return any
}

// allows reports whether the gang may evict the lanes on these GPUs.
func (c *laneClaim) allows(holds []reservation.Hold) bool {
	allowed, count := true, make(map[string]int)
	c.evicted(holds, func(l *lane, idle bool) {
		count[l.Model]++
		allowed = allowed && (c.access == allLanes || c.needs(l, idle) <= c.access && count[l.Model] <= l.value.aboveMinimum)
	})
	return allowed
}

// costPerGPU is the expected waste, in seconds, of evicting a lane that its model may need:
// the gang's load, and the load that takes the lane back.
func (c *laneClaim) costPerGPU(l *lane, idle bool, width int) float64 {
	switch v := l.value; {
	case c.shape.uses(v.pool): // an elastic gang changes the width of its own lanes
		return v.need * c.shape.load.Seconds() * float64(width) / float64(v.pool.Width)
	case c.needs(l, idle) == spareLanes:
		return 0
	default:
		return v.need * (c.shape.load + v.load).Seconds()
	}
}

// evictionCost is the waste of a start on these GPUs, in GPU-seconds.
func (c *laneClaim) evictionCost(holds []reservation.Hold) (waste float64) {
	c.evicted(holds, func(l *lane, idle bool) {
		waste += float64(l.GPUs.Count()) * c.costPerGPU(l, idle, holds[0].GPUs.Count())
	})
	return waste
}

// leastEvictionCost is a lower bound on the evictionCost of a start on free GPUs.
func (c *laneClaim) leastEvictionCost(z *placement.Size) float64 {
	missing, cheapest := z.GPUs()-c.e.cluster.GPUs(cluster.Free), math.MaxFloat64
	for lanes := c.e.cache.idleLanes(); len(lanes) > 0; lanes = lanes[1:] {
		if l := &lanes[0]; l.value.pool != c.shape.pool(z) {
			if cost := c.costPerGPU(l, true, z.PerNode); cost > 0 {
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
	return c.needs(l, true) > c.access && l.value.pool != c.shape.pool(z)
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

// compare orders idle lanes from the least valuable.
func (c *laneClaim) compare(a, b *lane) int {
	return cmp.Or(cmp.Compare(c.needs(a, true), c.needs(b, true)), cmp.Compare(a.value.need*float64(a.value.load), b.value.need*float64(b.value.load)))
}

// reveal calls try with more and more free GPUs visible, until it returns true: first those
// without weights and the gang's own lanes, then the lanes that it may evict, least valuable first.
func (c *laneClaim) reveal(z *placement.Size, try func() (done bool)) {
	nodes, lanes := c.e.cluster, c.e.cache.idleLanes()
	defer nodes.Rollback(nodes.Mark())
	var hidden []*lane
	for i := range lanes {
		l := &lanes[i]
		if own := l.value.pool == c.shape.pool(z); !own || c.access == warmupLanes {
			if nodes.Take(l.node, l.GPUs, gang.Need{}); !own && !c.forbids(l, z) {
				hidden = append(hidden, l)
			}
		}
	}
	if try() {
		return
	}
	slices.SortStableFunc(hidden, c.compare)
	for i, l := range hidden {
		nodes.Release(l.node, l.GPUs, gang.Need{})
		if (i+1 == len(hidden) || c.compare(l, hidden[i+1]) != 0) && try() {
			return
		}
	}
}
