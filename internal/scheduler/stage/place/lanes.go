package place

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/state"
)

const (
	// A lane's minimum tenure is minTenure times its model's load time. For that long, the lane keeps its model while
	// gangs are queued for it. Under a backlog, this limits model switches to 5 to 10 % of the GPU time.
	minTenure = 20
	// If a model has had more lanes than its share for lastingSurplus times its load time, the excess lanes count as
	// spare (see spareLanes). This preserves fair shares.
	lastingSurplus = 10
)

// evictionLevel determines which lanes of other models a gang may evict. Each level includes the levels before it.
type evictionLevel int

const (
	// spareLanes allows lanes that exceed their model's demand, or have been idle for as long as a load takes.
	spareLanes evictionLevel = iota
	// unheldLanes allows all lanes except those within a model's min_warm, and those within their minimum tenure
	// while gangs are queued for them.
	unheldLanes
	// warmupLanes allows all lanes except those within a min_warm. A warm-up does not use its own model's lanes.
	warmupLanes
	allLanes
)

// EvictionRules decides which lanes of other models the gangs of one shape and tier may evict, and at what cost.
type EvictionRules struct {
	engine *state.Engine
	Tier   *state.Tier
	shape  *shape.Shape
	access evictionLevel
	// contended is set if the pending gangs request more GPUs than are free.
	contended bool
	// timeAsHead is how long the gang has been its tier's first blocked gang. It is 0 for a gang that is not at the front.
	timeAsHead time.Duration
}

func newEvictionRules(e *state.Engine, t *state.Tier, s *shape.Shape, a evictionLevel) EvictionRules {
	return EvictionRules{engine: e, Tier: t, shape: s, access: a, contended: e.Models.PricesLoads() && CurrentContention(e).contended()}
}

// BackfillEvictionRules returns the rules for a gang that is not at the front of its tier.
func BackfillEvictionRules(e *state.Engine, t *state.Tier, s *shape.Shape) EvictionRules {
	if s.LoadMatters {
		return newEvictionRules(e, t, s, spareLanes)
	}
	return newEvictionRules(e, t, s, allLanes)
}

// lane is an idle warm lane.
type lane struct {
	node *cluster.Node
	cluster.WarmSet
	value *poolValue
	// inMinWarm is set if the lane is needed for its model's min_warm.
	inMinWarm bool
}

// poolValue holds the inputs to the eviction cost that all lanes of a pool share.
type poolValue struct {
	pool       cluster.Pool
	load, wake time.Duration
	// copyCost is the expected waste, in seconds, of dropping one copy from host RAM.
	copyCost float64
	// Need is the probability that the pool's gangs need its last lane.
	Need float64
	// surplus is set if the pool's model has long had more lanes than its fair share.
	surplus bool
	// Both fields are tier indexes, where 0 is the highest tier. The pool can spare a lane for the tiers with an
	// index below spareFor. queuedIn is the highest tier that has gangs queued for the pool.
	spareFor, queuedIn int
	aboveMinimum       int
}

func newPoolValue(e *state.Engine, pool cluster.Pool) *poolValue {
	v := &poolValue{pool: pool, load: e.Models.Load(gang.LoadKeyOfLaneKey(pool.Model)), Need: e.Pools.Need(pool), aboveMinimum: e.Pools.AboveMinimum(pool)}
	v.surplus = e.Pools.SurplusFor(pool) > lastingSurplus*v.load
	if e.Cluster.HasParking() {
		v.wake = e.Models.WakeTime(gang.LoadKeyOfLaneKey(pool.Model))
		v.copyCost = e.Pools.CopyNeed(pool) * (v.load - v.wake).Seconds()
	}
	for v.spareFor < len(e.Tiers) && e.Pools.CanSpareLane(pool, v.spareFor) {
		v.spareFor++
	}
	for _, t := range e.Tiers {
		if slices.ContainsFunc(t.ShapeClasses, func(c *state.ShapeClass) bool { return wants(c, pool) && !e.Unrunnable(c.Shape) }) {
			break
		}
		v.queuedIn++
	}
	return v
}

// wants reports whether a class has gangs that could use the lanes of a pool.
func wants(c *state.ShapeClass, pool cluster.Pool) bool {
	return c.RequestedGPUs > 0 && c.Shape.LoadMatters && c.Shape.Uses(pool)
}

func listIdleLanes(e *state.Engine, lanes []lane) []lane {
	count := make(map[string]int)
	for n := range e.Cluster.FreeNodes() {
		for _, s := range n.Loaded() {
			if !n.Free().Has(s.GPUs) || !gang.KeepsWeights(s.Model) {
				continue
			}
			l := lane{node: n, WarmSet: s, value: ValueOf(e, s.Pool())}
			if l.value.aboveMinimum != math.MaxInt {
				count[s.Model]++
				l.inMinWarm = count[s.Model] > l.value.aboveMinimum
			}
			lanes = append(lanes, l)
		}
	}
	return lanes
}

// takeover describes the cost of replacing a lane's model.
type takeover struct {
	// setup is the time until the gang's model is ready, and restart the time that the evicted
	// model would need to return.
	setup, restart time.Duration
	// switches is set if the lane stays open. wakes is set if the gang's model is also parked there, so that nothing
	// is read from disk.
	switches, wakes bool
}

// takeover describes the eviction of a lane by a member with width GPUs.
func (c *EvictionRules) takeover(l *lane, width int) takeover {
	if l.RAM == nil || width != l.value.pool.Width || !l.CanSwitchTo(c.shape.Lane, l.GPUs) {
		return takeover{setup: c.shape.Load, restart: l.value.load}
	}
	t := takeover{setup: c.shape.SwitchTime(l.RAM, c.engine.Now), restart: l.value.load, switches: true, wakes: l.RAM.Has(c.shape.Lane)}
	if l.RAM.Slots > 0 {
		t.restart = l.value.wake
	}
	return t
}

// ramCost returns the expected waste, in seconds, from the parked models that an eviction drops from host RAM.
func (c *EvictionRules) ramCost(l *lane, t takeover) (waste float64) {
	if l.RAM == nil || t.switches && (t.wakes || l.RAM.Loading != "" || !l.RAM.Full()) {
		return 0
	}
	least := l.value.copyCost
	for _, key := range l.RAM.Parked {
		cost := ValueOf(c.engine, cluster.Pool{Model: key, Width: l.value.pool.Width}).copyCost
		waste += cost
		least = min(least, cost)
	}
	if t.switches {
		return least
	}
	return waste
}

// inTenure reports whether a lane must keep its model for the gangs that are queued for it (see minTenure). The
// tenure limits the share of time that switching takes, so it is shorter if the switch is only a wake from host RAM.
func (c *EvictionRules) inTenure(l *lane, t takeover, at int64) bool {
	v := l.value
	if v.queuedIn > c.Tier.Index || c.shape.Uses(v.pool) {
		return false
	}
	if t.wakes {
		return at-l.Loaded < int64(minTenure*t.restart) && c.timeAsHead < maxLoadsAsHead*t.setup
	}
	return c.engine.Now.UnixNano()-l.Loaded < int64(minTenure*v.load)
}

// requiredAccess returns the access that a member with width GPUs needs to evict a lane.
func (c *EvictionRules) requiredAccess(l *lane, idle bool, width int) evictionLevel {
	return c.requiredAccessAt(l, idle, c.takeover(l, width), c.engine.Now.UnixNano())
}

// requiredAccessAt is requiredAccess for a start at a later time.
func (c *EvictionRules) requiredAccessAt(l *lane, idle bool, t takeover, at int64) evictionLevel {
	// A lane with parked models serves several models. A surplus of one of them does not justify evicting the lane
	// for a load from disk.
	shared := l.RAM != nil && len(l.RAM.Parked) > 0 && !t.wakes
	switch now, v := c.engine.Now.UnixNano(), l.value; {
	case l.inMinWarm && len(c.engine.Runs.ByID) == 0: // Nothing is running, so no other lane will become free.
		return unheldLanes
	case l.inMinWarm:
		return allLanes
	case v.surplus && !shared, idle && (now-l.Released >= int64(t.setup) || !c.contended):
		return spareLanes
	case c.inTenure(l, t, at):
		return warmupLanes
	case c.Tier.Index < v.spareFor && !shared:
		return spareLanes
	}
	return unheldLanes
}

// eachEvicted calls visit for each lane with weights that a start on these GPUs would close or switch to another model.
func (c *EvictionRules) eachEvicted(holds []reservation.Hold, visit func(l *lane, idle bool, t takeover)) {
	for _, h := range holds {
		n := h.Timeline.Node
		for _, s := range n.Loaded() {
			if s.GPUs&h.GPUs != 0 && (s.GPUs != h.GPUs || s.Model != c.shape.Lane) && gang.KeepsWeights(s.Model) {
				l := &lane{node: n, WarmSet: s, value: ValueOf(c.engine, s.Pool())}
				visit(l, n.Free().Has(s.GPUs), c.takeover(l, h.GPUs.Count()*btoi(s.GPUs == h.GPUs)))
			}
		}
	}
}

func (c *EvictionRules) evicts(holds []reservation.Hold) (found bool) {
	if c.engine.Models.PricesLoads() {
		c.eachEvicted(holds, func(*lane, bool, takeover) { found = true })
	}
	return found
}

// Allows reports whether the gang may evict the lanes that it would reserve.
func (c *EvictionRules) Allows(r *reservation.Reservation) bool {
	allowed := true
	count := make(map[string]int)
	c.eachEvicted(r.Holds, func(l *lane, idle bool, t takeover) {
		count[l.Model]++
		allowed = allowed && (c.access == allLanes || c.requiredAccessAt(l, idle, t, r.Start) <= c.access && count[l.Model] <= l.value.aboveMinimum)
	})
	return allowed
}

// costPerGPU returns the expected waste, in seconds, of evicting a lane that its model may need: the gang's setup
// time, plus the setup time for the evicted model to return. It includes the parked models that are lost.
func (c *EvictionRules) costPerGPU(l *lane, idle bool, width int, t takeover) float64 {
	switch v, ram := l.value, c.ramCost(l, t); {
	case c.shape.Uses(v.pool): // An elastic gang changes the width of its own lanes.
		return ram + v.Need*c.shape.Load.Seconds()*float64(width)/float64(v.pool.Width)
	case c.requiredAccessAt(l, idle, t, c.engine.Now.UnixNano()) == spareLanes:
		return ram
	default:
		return ram + v.Need*(t.setup+t.restart).Seconds()
	}
}

// evictionCost returns the waste from the evictions that a start on these GPUs causes, in GPU-seconds.
func (c *EvictionRules) evictionCost(holds []reservation.Hold) (waste float64) {
	c.eachEvicted(holds, func(l *lane, idle bool, t takeover) {
		waste += float64(l.GPUs.Count()) * c.costPerGPU(l, idle, holds[0].GPUs.Count(), t)
	})
	return waste
}

// leastEvictionCost is a lower bound on the evictionCost of a start on free GPUs.
func (c *EvictionRules) leastEvictionCost(size *placement.Size) float64 {
	missing := size.GPUs() - c.engine.Cluster.GPUs(cluster.Free)
	cheapest := math.MaxFloat64
	for lanes := idleLanes(c.engine); len(lanes) > 0; lanes = lanes[1:] {
		if l := &lanes[0]; l.value.pool != c.shape.Pool(size) {
			if cost := c.costPerGPU(l, true, size.PerNode, c.takeover(l, size.PerNode)); cost > 0 {
				missing += l.value.pool.Width
				cheapest = min(cheapest, cost)
			}
		}
	}
	if missing <= 0 {
		return 0
	}
	return float64(missing) * cheapest
}

// forbids reports whether the gang may neither use nor evict an idle lane at a size.
func (c *EvictionRules) forbids(l *lane, size *placement.Size) bool {
	return c.requiredAccess(l, true, size.PerNode) > c.access && l.value.pool != c.shape.Pool(size)
}

// HideForbidden hides, within a cluster trial, the idle lanes that the gang may not take. It must be the trial's first change.
func (c *EvictionRules) HideForbidden(size *placement.Size) {
	if c.access == allLanes {
		return
	}
	for lanes := idleLanes(c.engine); len(lanes) > 0; lanes = lanes[1:] {
		if l := &lanes[0]; c.forbids(l, size) {
			c.engine.Cluster.Allocate(l.node, l.GPUs, gang.Need{})
		}
	}
}

// rankedLane is an idle lane with what evicting it would cost one gang.
type rankedLane struct {
	*lane
	needs evictionLevel
	setup time.Duration
	loss  float64
}

func (c *EvictionRules) rankLane(l *lane, width int) rankedLane {
	t := c.takeover(l, width)
	return rankedLane{l, c.requiredAccess(l, true, width), t.setup, l.value.Need*float64(t.restart) + c.ramCost(l, t)*float64(time.Second)}
}

// compare orders idle lanes from the least valuable.
func (a rankedLane) compare(b rankedLane) int {
	return cmp.Or(cmp.Compare(a.needs, b.needs), cmp.Compare(a.setup, b.setup), cmp.Compare(a.loss, b.loss))
}

// revealByCost searches for a placement that evicts the least. It calls try with more and more free GPUs visible,
// until try returns true. At first only the GPUs without weights and the gang's own lanes are visible. It then adds
// the lanes that the gang may evict, least valuable first.
func (c *EvictionRules) revealByCost(size *placement.Size, try func() (done bool)) {
	nodes := c.engine.Cluster
	lanes := idleLanes(c.engine)
	defer nodes.Rollback(nodes.Mark())
	var hidden []rankedLane
	for i := range lanes {
		l := &lanes[i]
		if own := l.value.pool == c.shape.Pool(size); !own || c.access == warmupLanes {
			nodes.Allocate(l.node, l.GPUs, gang.Need{})
			if !own && !c.forbids(l, size) && (!size.Parked || l.RAM.Has(size.Warm)) {
				hidden = append(hidden, c.rankLane(l, size.PerNode))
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

var poolValueMemo = state.NewMemoMap[cluster.Pool, *poolValue](state.UntilAllocation)

// ValueOf returns the memoized value of a pool. It must not be called after a change within a cluster trial.
func ValueOf(e *state.Engine, pool cluster.Pool) *poolValue {
	return poolValueMemo.Get(e, pool, func() *poolValue { return newPoolValue(e, pool) })
}

var idleLanesMemo = state.NewMemo[[]lane](state.UntilAllocation)

// idleLanes returns the memoized list of idle warm lanes. It must not be called after a change within a cluster trial.
func idleLanes(e *state.Engine) []lane {
	if e.Cache.Off {
		return listIdleLanes(e, nil)
	}
	lanes, stale := idleLanesMemo.Of(e)
	if stale {
		*lanes = listIdleLanes(e, (*lanes)[:0])
	}
	return *lanes
}

// MayPreemptIn reports whether the gang may preempt runs in a pool, given the size's restriction to warm or parked lanes.
func (c *EvictionRules) MayPreemptIn(pool cluster.Pool, size *placement.Size) bool {
	switch {
	case pool == c.shape.Pool(size):
		return true
	case size.Warm != "" && (!size.Parked || shape.FamilyOf(pool) != shape.FamilyOf(c.shape.Pool(size))):
		return false
	case c.access == allLanes || pool.Model == "":
		return true
	}
	v := ValueOf(c.engine, pool)
	return v.aboveMinimum > 0 && (c.access > spareLanes || v.surplus || c.Tier.Index < v.spareFor)
}
