package scheduler

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// cache holds everything that the engine keeps only to save time: memoized values, and bounds
// that rule out searches. When it is off, values are recomputed and the bounds rule out
// nothing. The decisions are the same, and no snapshot includes it.
//
// Each group of fields is dropped by the method that it names. A method also drops the groups
// below its own.
type cache struct {
	e   *Engine
	off bool

	// nodesChanged
	models map[*shape][]string

	// eventApplied
	victimBounds map[*tier]*victimBound
	order        []*pending
	surcharges   map[*shape]int

	// allocationChanged
	demand    *contention
	pools     map[cluster.Pool]*poolValue
	idle      []lane
	idleKnown bool
	held      map[*fairshare.Account]holdings
	released  map[*tier]int
	standings map[standingKey]standing
	loans     map[*fairshare.Account]map[gang.ID]int

	// reservationsChanged
	barriers []int64
	horizons map[*class]*horizon
	victims  map[*tier][]poolGPUs
}

// victimBound bounds the GPUs that a tier could get by preemption. Starts and stops only
// lower it, so it holds for a whole decision. The memory is kept between decisions.
type victimBound struct {
	preemption.Bound
	valid bool
}

// horizon bounds what the backfilling gangs of a class can do.
type horizon struct {
	// runTimes holds, by size, the longest run time with which a gang might start. longest is
	// their maximum. A negative time means that nothing starts.
	runTimes []time.Duration
	longest  time.Duration
	preempts bool
}

// maxShapes limits the cache on a cluster whose nodes never change.
const maxShapes = 4096

func newCache(e *Engine) *cache {
	return &cache{
		e: e, models: make(map[*shape][]string), victimBounds: make(map[*tier]*victimBound),
		pools: make(map[cluster.Pool]*poolValue), horizons: make(map[*class]*horizon), surcharges: make(map[*shape]int),
		victims: make(map[*tier][]poolGPUs), held: make(map[*fairshare.Account]holdings), released: make(map[*tier]int),
		standings: make(map[standingKey]standing), loans: make(map[*fairshare.Account]map[gang.ID]int),
	}
}

// DisableCache makes the engine slower, and must not change its decisions. Tests use it.
func (e *Engine) DisableCache() { e.cache.off = true }

// nodesChanged follows a change of nodes, node sets or rules.
func (c *cache) nodesChanged() {
	clear(c.models)
	clear(c.victimBounds)
	c.eventApplied()
}

// eventApplied follows any event, and the passing of time.
func (c *cache) eventApplied() {
	for _, b := range c.victimBounds {
		b.valid = false
	}
	c.order = nil
	clear(c.surcharges)
	c.allocationChanged()
}

// allocationChanged follows a start or a stop.
func (c *cache) allocationChanged() {
	c.demand = nil
	clear(c.pools)
	clear(c.held)
	clear(c.released)
	clear(c.standings)
	clear(c.loans)
	c.idleKnown = false
	c.reservationsChanged()
}

// reservationsChanged follows a change of the calendar's reservations.
func (c *cache) reservationsChanged() {
	c.barriers = c.barriers[:0]
	clear(c.horizons)
	clear(c.victims)
}

func memoize[K comparable, V any](c *cache, values map[K]V, key K, compute func() V) V {
	v, known := values[key]
	if !known || c.off {
		v = compute()
		values[key] = v
	}
	return v
}

// stuck reports whether even the idle cluster, as it is now, could not run a shape.
func (c *cache) stuck(s *shape) bool { return len(c.usableModels(s)) == 0 }

func (c *cache) usableModels(s *shape) []string {
	if len(c.models) > maxShapes+len(c.e.shapes.byKey) {
		clear(c.models)
	}
	return memoize(c, c.models, s, func() []string { return usableModels(c.e, s) })
}

func (c *cache) holdings(a *fairshare.Account) holdings {
	return memoize(c, c.held, a, func() holdings { return countHoldings(c.e, a) })
}

func (c *cache) lent(a *fairshare.Account) map[gang.ID]int {
	return memoize(c, c.loans, a, func() map[gang.ID]int { return countLent(c.e, a) })
}

type standingKey struct {
	tier *tier
	gpu  string
}

func (c *cache) standing(t *tier, gpu string) standing {
	return memoize(c, c.standings, standingKey{t, gpu}, func() standing { return measureStanding(c.e, t, gpu) })
}

// releasing counts the GPUs that preemptions are taking from a tier.
func (c *cache) releasing(t *tier) int {
	return memoize(c, c.released, t, func() (gpus int) {
		for _, p := range c.e.plans.all {
			for _, v := range p.victims {
				if v.tier == t && v.stop != nil {
					gpus += max(0, v.heldGPUs()-v.stop.To)
				}
			}
		}
		return gpus
	})
}

// contention, poolValue and idleLanes must not be called after a change within a cluster trial.

func (c *cache) contention() *contention {
	if c.demand == nil || c.off {
		c.demand = measureContention(c.e)
	}
	return c.demand
}

func (c *cache) poolValue(pool cluster.Pool) *poolValue {
	return memoize(c, c.pools, pool, func() *poolValue { return valuePool(c.e, pool) })
}

func (c *cache) idleLanes() []lane {
	if c.off {
		return listIdleLanes(c.e, nil)
	}
	if !c.idleKnown {
		c.idle, c.idleKnown = listIdleLanes(c.e, c.idle[:0]), true
	}
	return c.idle
}

// queueOrder lists the pending gangs in order, and sets their positions.
func (c *cache) queueOrder() []*pending {
	if c.order == nil || c.off {
		c.order = newOrdering(c.e, func(*pending) bool { return true }).all()
		for i, w := range c.order {
			w.wait.position = i + 1
		}
	}
	return c.order
}

// victimBound covers the runs that a tier may preempt now.
func (c *cache) victimBound(t *tier) *preemption.Bound {
	b := memoize(c, c.victimBounds, t, func() *victimBound { return &victimBound{} })
	if !b.valid {
		b.valid = true
		c.e.selector.ComputeBound(&b.Bound, func(yield func(*preemption.Holding) bool) {
			for g := range lowerGroups(t, c.e.tiers) {
				for _, r := range g.runs {
					if !c.preemptible(r, t) {
						continue
					}
					for _, s := range r.seats {
						if s != nil && !yield(&s.Holding) {
							return
						}
					}
				}
			}
		})
	}
	return &b.Bound
}

func (c *cache) preemptible(r *run, by *tier) bool {
	return r.stop == nil && !r.protectedFrom(by, c.e.now.UnixNano())
}

// clearable returns a function that lists the domains in which a tier's victims might make
// room for a size.
func (c *cache) clearable(t *tier, z *placement.Size) func(model string) []*cluster.Domain {
	if c.off {
		return func(model string) []*cluster.Domain { return c.e.shapes.usableDomains(z, model) }
	}
	b := c.victimBound(t)
	return func(model string) []*cluster.Domain { return c.e.selector.Clearable(b, *z, model) }
}

// longestStart bounds the run time of a class's gangs that can backfill.
func (c *cache) longestStart(class *class) time.Duration {
	if c.off {
		return math.MaxInt64
	}
	return c.horizon(class).longest
}

// mayStart is false if a gang cannot backfill.
func (c *cache) mayStart(w *pending) bool {
	if c.off {
		return true
	}
	for i, limit := range c.horizon(w.subqueue.class).runTimes {
		if w.shortestAt(&w.sizes[i]) <= limit {
			return true
		}
	}
	return false
}

// mayPreempt is false if no backfilling gang of a class can preempt.
func (c *cache) mayPreempt(class *class) bool { return c.off || c.horizon(class).preempts }

// nothing is the horizon of a class whose gangs can neither start nor preempt.
var nothing = &horizon{longest: -1}

func (c *cache) horizon(class *class) *horizon {
	s := class.shape
	if s.unresolved() || !c.e.shapes.hasNodes(s.sizes) && !c.anyVictims(class) {
		return nothing
	}
	return memoize(c, c.horizons, class, func() *horizon {
		claim := backfillClaim(c.e, class.tier, s)
		h := &horizon{longest: -1, runTimes: make([]time.Duration, len(s.sizes))}
		for i := range s.sizes {
			h.runTimes[i] = c.longestRun(&claim, s.sizes[i])
			h.longest = max(h.longest, h.runTimes[i])
			h.preempts = h.preempts || c.hasVictims(&claim, &s.sizes[i])
		}
		return h
	})
}

// anyVictims is false if a class's tier may preempt nothing, or only what a min_share protects.
func (c *cache) anyVictims(class *class) bool {
	sizes := class.shape.sizes
	widest, pools := max(sizes[0].GPUs(), sizes[min(1, len(sizes)-1)].GPUs()), c.preemptibleGPUs(class.tier)
	for i, p := range pools {
		if (i == 0 || p.tier != pools[i-1].tier) && c.e.entitlements().surplus(p.tier, widest) > 0 {
			return true
		}
	}
	return false
}

// longestRun bounds the run time with which a gang starts at a size, from any source.
func (c *cache) longestRun(claim *laneClaim, z placement.Size) time.Duration {
	e := c.e
	if !e.placer.HasNodes(&z.Request) {
		return -1
	}
	if !claim.shape.loadMatters {
		return c.fitsFor(&z)
	}
	warm := z
	warm.Warm = claim.shape.lane
	longest := c.fitsFor(&warm)
	if own, others := c.freeGPUs(claim, &z); others == 0 || own+others < z.GPUs() {
		return longest
	}
	defer e.cluster.Rollback(e.cluster.Mark())
	claim.hideForbidden(&z)
	if parked, possible := onParked.restrict(e.cluster, claim.shape, z); possible {
		longest = max(longest, c.fitsFor(&parked)-claim.shape.wake)
	}
	return max(longest, c.fitsFor(&z)-claim.shape.load)
}

// freeGPUs counts the free GPUs in a claim's own pool, and the others that it may take.
func (c *cache) freeGPUs(claim *laneClaim, z *placement.Size) (own, others int) {
	others = c.e.cluster.GPUs(cluster.Free)
	for lanes := c.idleLanes(); len(lanes) > 0; lanes = lanes[1:] {
		if l := &lanes[0]; l.value.pool == claim.shape.pool(z) {
			own, others = own+z.PerNode, others-z.PerNode
		} else if claim.needs(l, true, z.PerNode) > claim.access {
			others -= l.value.pool.Width
		}
	}
	return own, others
}

// fitsFor returns for how long a size fits on the free GPUs before reservations and windows
// take too many of them. It is negative if it does not fit now.
func (c *cache) fitsFor(z *placement.Size) time.Duration {
	e := c.e
	if !e.shapes.fits(z) {
		return -1
	}
	if len(c.barriers) == 0 {
		c.findBarriers()
	}
	at := sort.Search(len(c.barriers)-1, func(i int) bool {
		defer e.cluster.Rollback(e.cluster.Mark())
		e.fence(c.barriers[i] + 1)
		return !e.shapes.fits(z)
	})
	return time.Duration(c.barriers[at] - e.now.UnixNano())
}

// findBarriers lists the times at which reservations and windows begin, ending with Never.
func (c *cache) findBarriers() {
	now := c.e.now.UnixNano()
	for _, r := range c.e.calendar.All() {
		c.barriers = append(c.barriers, max(r.From, now))
	}
	for _, w := range c.e.windows.planned {
		c.barriers = append(c.barriers, max(w.From.UnixNano(), now))
	}
	c.barriers = append(c.barriers, reservation.Never)
	slices.Sort(c.barriers)
	c.barriers = slices.Compact(c.barriers)
}

// hasVictims is false if no preemptible runs within a claim's reach could make room for a size.
func (c *cache) hasVictims(claim *laneClaim, z *placement.Size) bool {
	if c.off || c.e.cfg.Policy.NoPreemption {
		return c.off
	}
	gpus, fragments := 0, z.Require >= 0
	for _, p := range c.preemptibleGPUs(claim.tier) {
		if c.e.entitlements().surplus(p.tier, z.GPUs()) > 0 && claim.reaches(p.pool, z) {
			gpus, fragments = gpus+p.gpus, fragments || p.pool.Width < z.PerNode
		}
	}
	if gpus == 0 {
		return false
	}
	if gpus < min(z.GPUs(), manyGPUs) {
		if own, others := c.freeGPUs(claim, z); gpus+own+others < z.GPUs() {
			return false
		}
	}
	return !fragments || c.victimBound(claim.tier).MayFree(*z)
}

// manyGPUs ends a count of preemptible GPUs. It stands for any larger number.
const manyGPUs = 64

type poolGPUs struct {
	*runGroup
	gpus int
}

// preemptibleGPUs counts, by pool, the unreserved GPUs that a tier may preempt now.
func (c *cache) preemptibleGPUs(t *tier) []poolGPUs {
	return memoize(c, c.victims, t, func() (out []poolGPUs) {
		for g := range lowerGroups(t, c.e.tiers) {
			gpus := 0
			for i := 0; i < len(g.runs) && gpus < manyGPUs; i++ {
				if r := g.runs[i]; c.preemptible(r, t) {
					gpus += r.unreservedGPUs(c.e.calendar)
				}
			}
			if gpus > 0 {
				out = append(out, poolGPUs{g, gpus})
			}
		}
		return out
	})
}
