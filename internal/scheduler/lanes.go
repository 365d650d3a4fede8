package scheduler

import (
	"cmp"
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
}

// lane is a warm lane with what it takes to evict it.
type lane struct {
	node *cluster.Node
	cluster.WarmSet
	needs access
	// regret is the expected time to load its model again.
	regret float64
}

// poolValue is what the lanes of a pool have in common.
type poolValue struct {
	load time.Duration
	// need is the probability that the pool's gangs need its last lane.
	need float64
	// spare[rank] is set if it can give a lane to a gang of that tier.
	spare        []bool
	aboveMinimum int
}

func valuePool(e *Engine, pool cluster.Pool) *poolValue {
	v := &poolValue{load: e.models.load(gang.ModelOfLaneKey(pool.Model)), need: e.pools.Need(pool), aboveMinimum: e.pools.AboveMinimum(pool)}
	for _, t := range e.tiers {
		v.spare = append(v.spare, e.pools.Spare(pool, t.rank))
	}
	return v
}

// needs returns the access that evicting a lane requires, min_warm aside.
func (c *laneClaim) needs(s cluster.WarmSet, idle bool) access {
	now, demand, v := c.e.now.UnixNano(), c.e.cache.contention(), c.e.cache.poolValue(s.Pool())
	if idle && (!demand.contended() || now-s.Released >= int64(c.shape.load)) {
		return spareLanes
	}
	if rank, queued := demand.queued[s.Pool()]; queued && rank <= c.tier.rank && now-s.Loaded < int64(tuning.minTenure*v.load) {
		return warmupLanes
	}
	if v.spare[c.tier.rank] {
		return spareLanes
	}
	return unheldLanes
}

// evicted calls visit for each lane that a start on these GPUs would close.
func (c *laneClaim) evicted(holds []reservation.Hold, visit func(s cluster.WarmSet, idle bool)) {
	for _, h := range holds {
		n := h.Timeline.Node
		for _, s := range n.Loaded() {
			if s.GPUs&h.GPUs != 0 && (s.GPUs != h.GPUs || s.Model != c.shape.lane) {
				visit(s, n.Free().Has(s.GPUs))
			}
		}
	}
}

func (c *laneClaim) evicts(holds []reservation.Hold) (any bool) {
	c.evicted(holds, func(cluster.WarmSet, bool) { any = true })
	return any && c.e.models.keepsWarm()
}

// allows reports whether the gang may evict the lanes on these GPUs.
func (c *laneClaim) allows(holds []reservation.Hold) bool {
	allowed, count := true, make(map[string]int)
	c.evicted(holds, func(s cluster.WarmSet, idle bool) {
		count[s.Model]++
		allowed = allowed && (c.access == allLanes || c.needs(s, idle) <= c.access && count[s.Model] <= c.e.cache.poolValue(s.Pool()).aboveMinimum)
	})
	return allowed
}

// evictionCost is the expected waste, in GPU-seconds, of taking lanes that their own models
// need: the gang's load, and the load that takes them back.
func (c *laneClaim) evictionCost(holds []reservation.Hold) (waste float64) {
	c.evicted(holds, func(s cluster.WarmSet, idle bool) {
		if v := c.e.cache.poolValue(s.Pool()); c.needs(s, idle) != spareLanes {
			waste += float64(s.GPUs.Count()) * v.need * (c.shape.load + v.load).Seconds()
		}
	})
	return waste
}

// idleLanes lists the idle lanes, least valuable first.
func (c *laneClaim) idleLanes() (lanes []lane) {
	count := make(map[string]int)
	for n := range c.e.cluster.FreeNodes() {
		for _, s := range n.Loaded() {
			if !n.Free().Has(s.GPUs) {
				continue
			}
			v := c.e.cache.poolValue(s.Pool())
			l := lane{node: n, WarmSet: s, needs: c.needs(s, true), regret: v.need * v.load.Seconds()}
			if v.aboveMinimum < c.e.cluster.PoolSize(s.Pool()) {
				if count[s.Model]++; count[s.Model] > v.aboveMinimum {
					l.needs = allLanes
				}
			}
			lanes = append(lanes, l)
		}
	}
	slices.SortStableFunc(lanes, lane.compare)
	return lanes
}

func (l lane) compare(o lane) int {
	return cmp.Or(cmp.Compare(l.needs, o.needs), cmp.Compare(l.regret, o.regret))
}

// owns reports whether the gang could use a lane at a size without a load.
func (c *laneClaim) owns(l *lane, z *placement.Size) bool { return l.Pool() == c.shape.pool(z) }

// hideForbidden hides, within a cluster trial, the idle lanes that the gang may not evict.
// It must come first in the trial.
func (c *laneClaim) hideForbidden(z *placement.Size) {
	if c.access == allLanes {
		return
	}
	for _, l := range c.e.cache.idleLanes(c) {
		if l.needs > c.access && !c.owns(&l, z) {
			c.e.cluster.Take(l.node, l.GPUs&l.node.Free(), gang.Need{})
		}
	}
}

// reveal calls try with more and more free GPUs visible, until it returns true: first those
// without weights and the gang's own lanes, then the lanes that it may evict, least valuable first.
func (c *laneClaim) reveal(z *placement.Size, try func() (done bool)) {
	nodes, warmup := c.e.cluster, c.access == warmupLanes
	defer nodes.Rollback(nodes.Mark())
	var hidden []lane
	for _, l := range c.e.cache.idleLanes(c) {
		if own := c.owns(&l, z); !own || warmup {
			if nodes.Take(l.node, l.GPUs, gang.Need{}); !own && l.needs <= c.access {
				hidden = append(hidden, l)
			}
		}
	}
	for !try() && len(hidden) > 0 {
		for next := hidden[0]; len(hidden) > 0 && hidden[0].compare(next) == 0; hidden = hidden[1:] {
			nodes.Release(hidden[0].node, hidden[0].GPUs, gang.Need{})
		}
	}
}
