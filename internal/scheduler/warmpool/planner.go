// Package warmpool decides how many lanes each model keeps warm, from recent demand,
// and how much a model needs each one. A pool is the lanes of one model and width.
package warmpool

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	// SamplePeriod is the time between samples of demand.
	SamplePeriod = 5 * time.Second
	// memoryLoads is the time constant of the moving average, in load times. Moving a lane
	// and moving it back costs two loads, so demand must last longer than that to count.
	memoryLoads = 4
	// headroom is what a pool keeps beyond its demand, in standard deviations.
	headroom = 2
	// negligible is the demand, in lanes, below which a pool is forgotten.
	negligible = 0.01
)

// Demand is the moving average of the lanes to which a pool's gangs are entitled.
// Its slices are replaced and never modified.
type Demand struct {
	Pool cluster.Pool `json:"pool"`
	// Lanes[i] covers the tiers of rank i and higher priority.
	Lanes []float64 `json:"lanes"`
	// ShortFor[i] is how long the pool has been at least one lane below Lanes[i].
	ShortFor []time.Duration `json:"short_for_ns,omitempty"`
}

// State is what a Planner has learned.
type State struct {
	Sampled time.Time `json:"sampled"`
	Pools   []Demand  `json:"pools,omitempty"`
}

// Planner tracks the demand for the pools of one cluster.
type Planner struct {
	cluster *cluster.Cluster
	minimum map[string]int
	sampled time.Time
	demand  map[cluster.Pool]Demand
}

// NewPlanner returns a planner without any demand.
func NewPlanner(c *cluster.Cluster) *Planner {
	return &Planner{cluster: c, demand: make(map[cluster.Pool]Demand)}
}

// SetMinimum replaces the minimum number of lanes of each model.
func (p *Planner) SetMinimum(minimum map[string]int) { p.minimum = minimum }

// Snapshot copies the state.
func (p *Planner) Snapshot() State {
	s := State{Sampled: p.sampled}
	for _, pool := range slices.SortedFunc(maps.Keys(p.demand), cluster.Pool.Compare) {
		s.Pools = append(s.Pools, p.demand[pool])
	}
	return s
}

// Restore loads a snapshot into a new planner.
func (p *Planner) Restore(s State) {
	p.sampled = s.Sampled
	for _, d := range s.Pools {
		p.demand[d.Pool] = d
	}
}

// NextSample returns when Observe is due.
func (p *Planner) NextSample() time.Time { return p.sampled.Add(SamplePeriod) }

// Observe folds a sample into the moving averages. load returns a model's load time.
func (p *Planner) Observe(now time.Time, s *Sample, load func(model string) time.Duration) {
	elapsed, entitled := now.Sub(p.sampled), s.entitled()
	p.sampled = now
	for pool := range entitled {
		if _, known := p.demand[pool]; !known {
			p.demand[pool] = Demand{}
		}
	}
	for pool, old := range p.demand {
		kept := math.Exp(-elapsed.Seconds() / (memoryLoads * load(gang.ModelOfLaneKey(pool.Model)).Seconds()))
		d := Demand{pool, make([]float64, len(s.tiers)), make([]time.Duration, len(s.tiers))}
		for rank := range d.Lanes {
			d.Lanes[rank] = kept*atRank(old.Lanes, rank) + (1-kept)*atRank(entitled[pool], rank)
			if rank < len(old.ShortFor) && p.lacks(d, rank, 1) {
				d.ShortFor[rank] = old.ShortFor[rank] + elapsed
			}
		}
		if p.demand[pool] = d; atRank(d.Lanes, math.MaxInt) < negligible {
			delete(p.demand, pool)
		}
	}
}

func (p *Planner) lacks(d Demand, rank, lanes int) bool {
	return float64(p.cluster.PoolSize(d.Pool)+lanes) <= atRank(d.Lanes, rank)+negligible
}

// ShortFor returns how long a pool has been below the demand of a tier and those
// above it, or 0 unless it now lacks so many lanes.
func (p *Planner) ShortFor(pool cluster.Pool, rank, lanes int) time.Duration {
	if d := p.demand[pool]; rank < len(d.ShortFor) && p.lacks(d, rank, lanes) {
		return d.ShortFor[rank]
	}
	return 0
}

func atRank(lanes []float64, rank int) float64 {
	if len(lanes) == 0 {
		return 0
	}
	return max(0, lanes[min(rank, len(lanes)-1)])
}

// Spare reports whether a pool can give a lane to another model's gang of a tier. The pool
// keeps the demand of that tier and those above, plus headroom, so that noise alone moves
// few lanes. The standard deviation of Poisson load is its square root.
func (p *Planner) Spare(pool cluster.Pool, rank int) bool {
	demand := atRank(p.demand[pool].Lanes, rank)
	return p.cluster.PoolSize(pool) > int(demand+headroom*math.Sqrt(demand))
}

// Need estimates the probability that a pool's gangs, of any tier, need its last lane.
func (p *Planner) Need(pool cluster.Pool) float64 {
	demand := atRank(p.demand[pool].Lanes, math.MaxInt)
	surplus := float64(p.cluster.PoolSize(pool)) - 0.5 - demand
	return math.Erfc(surplus/math.Sqrt(2*(demand+negligible))) / 2
}

// AboveMinimum returns how many lanes the model of a pool has beyond its configured minimum.
func (p *Planner) AboveMinimum(pool cluster.Pool) int {
	model := gang.ModelName(gang.ModelOfLaneKey(pool.Model))
	if p.minimum[model] == 0 {
		return math.MaxInt
	}
	return max(0, p.cluster.ModelLanes(model)-p.minimum[model])
}
