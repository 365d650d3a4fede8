package warmpool

import (
	"cmp"
	"math"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Reach says which idle weights a cold start may evict. Each level includes those before it.
type Reach int

const (
	// SpareLanes are the gang's own lanes and those that other pools can spare.
	SpareLanes Reach = iota
	// WantedLanes are in demand, but above their model's configured minimum.
	WantedLanes
	// AllLanes includes the configured minimum.
	AllLanes
)

// Claimant is a gang that needs GPUs for a cold start.
type Claimant struct {
	Pool  cluster.Pool
	Rank  int // of its tier
	GPUs  int // at its largest size
	Reach Reach
	// IdleSince, in Unix nanoseconds, extends the reach: a pool can spare as many lanes
	// above its minimum as have been idle since then.
	IdleSince int64
}

// AnyIdleLane is the IdleSince that reaches all idle lanes, including a model's minimum.
const AnyIdleLane = math.MaxInt64

type idleLane struct {
	node *cluster.Node
	gpus cluster.Mask
}

// idlePool is the idle lanes of a pool, of which the first released are on offer.
type idlePool struct {
	pool     cluster.Pool
	surplus  float64
	lanes    []idleLane
	released int
	unused   int // lanes that have been idle since the claimant's IdleSince
}

// Offer calls try with more and more free GPUs visible, until it returns true: first
// those without weights, then the claimant's own lanes, then other pools' lanes,
// least valuable first. The cluster is unchanged afterwards.
func (p *Planner) Offer(c Claimant, try func() bool) bool {
	defer p.cluster.Rollback(p.cluster.Mark())
	pools := p.hideIdle(c)
	if try() {
		return true
	}
	for reach := SpareLanes; reach <= AllLanes; reach++ {
		for _, idle := range pools {
			if p.release(idle, c, reach) && try() {
				return true
			}
		}
	}
	return false
}

// Fence hides the idle lanes beyond a claimant's reach. Call it within a cluster trial.
func (p *Planner) Fence(c Claimant) {
	for _, idle := range p.hideIdle(c) {
		p.release(idle, c, AllLanes)
	}
}

// Evictable returns how many lanes of a pool are within a claimant's reach.
func (p *Planner) Evictable(pool cluster.Pool, c Claimant) int {
	switch {
	case pool == c.Pool || pool.Model == "" || c.Reach == AllLanes:
		return math.MaxInt
	case c.Reach == WantedLanes:
		return p.aboveMinimum(pool.Model)
	}
	return p.Spare(pool, c.Rank)
}

// hideIdle takes all idle lanes, and returns them in the order of eviction.
func (p *Planner) hideIdle(c Claimant) []*idlePool {
	var pools []*idlePool
	byPool := make(map[cluster.Pool]*idlePool)
	for n := range p.cluster.FreeNodes() {
		for _, s := range n.Loaded() {
			if !n.Free().Has(s.GPUs) {
				continue
			}
			idle := byPool[s.Pool()]
			if idle == nil {
				idle = &idlePool{pool: s.Pool(), surplus: p.surplus(s.Pool())}
				pools, byPool[idle.pool] = append(pools, idle), idle
			}
			idle.lanes = append(idle.lanes, idleLane{n, s.GPUs})
			if s.Released <= c.IdleSince {
				idle.unused++
			}
			p.cluster.Take(n, s.GPUs, gang.Need{})
		}
	}
	if idle := byPool[c.Pool]; idle != nil {
		idle.surplus = math.Inf(1)
	}
	slices.SortStableFunc(pools, func(a, b *idlePool) int { return cmp.Compare(b.surplus, a.surplus) })
	return pools
}

// release shows the lanes of a pool that are within a reach, and reports whether any are new.
func (p *Planner) release(idle *idlePool, c Claimant, reach Reach) bool {
	before, count := idle.released, min(len(idle.lanes), p.offered(idle, c, reach))
	if count*min(idle.pool.Width, c.Pool.Width) >= c.GPUs {
		count = len(idle.lanes) // it cannot take too many, so let topology choose
	}
	for ; idle.released < count; idle.released++ {
		l := idle.lanes[idle.released]
		p.cluster.Release(l.node, l.gpus, gang.Need{})
	}
	return idle.released > before
}

// offered counts the lanes of a pool that a claimant may evict at one level of an offer.
func (p *Planner) offered(idle *idlePool, c Claimant, level Reach) int {
	c.Reach = min(c.Reach, level)
	count := p.Evictable(idle.pool, c)
	switch {
	case level == SpareLanes:
		return count
	case level == AllLanes && c.IdleSince == AnyIdleLane:
		return idle.unused
	}
	return max(count, min(idle.unused, p.aboveMinimum(idle.pool.Model)))
}

// FirstIdleAfter returns the earliest release of an idle lane after a time, in Unix nanoseconds.
func (p *Planner) FirstIdleAfter(after int64) (since int64, found bool) {
	for n := range p.cluster.FreeNodes() {
		for _, s := range n.Loaded() {
			if s.Released > after && (!found || s.Released < since) && n.Free().Has(s.GPUs) {
				since, found = s.Released, true
			}
		}
	}
	return since, found
}
