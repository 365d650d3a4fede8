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
	// averagingLoads is the time constant of the moving average, in load times. Giving a lane to another model and
	// back costs two loads, so demand must last longer than that to count.
	averagingLoads = 4
	// headroom is how many lanes a pool keeps beyond its demand, in standard deviations of that demand.
	headroom = 2
	// negligible is the demand, in lanes, below which a pool is dropped.
	negligible = 0.01
	// surplusTolerance is the fraction by which a surplus may fall short of a whole lane and still count. It is
	// needed because a moving average approaches a constant demand, but never reaches it.
	surplusTolerance = 0.1
)

// Demand is the moving average of the lanes to which a pool's gangs are entitled.
// Its slices are replaced and never modified.
type Demand struct {
	Pool cluster.Pool `json:"pool"`
	// Lanes[i] is the demand of the tier with index i and all higher tiers. Index 0 is the highest tier.
	Lanes []float64 `json:"lanes"`
	// SurplusFor is how long the pool's model has had at least one lane of this width beyond its total demand.
	SurplusFor time.Duration `json:"surplus_for_ns,omitempty"`
}

// State is a snapshot of a Planner.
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
	widths  []int // the widths of the pools in demand, ascending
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
	p.findWidths()
}

func (p *Planner) findWidths() {
	p.widths = p.widths[:0]
	for pool := range p.demand {
		p.widths = append(p.widths, pool.Width)
	}
	slices.Sort(p.widths)
	p.widths = slices.Compact(p.widths)
}

// NextSample returns when Observe is due.
func (p *Planner) NextSample() time.Time { return p.sampled.Add(SamplePeriod) }

// Observe folds a sample into the moving averages. load returns the load time of a gang.Spec.LoadKey.
func (p *Planner) Observe(now time.Time, s *Sample, load func(key string) time.Duration) {
	elapsed := now.Sub(p.sampled)
	entitled := s.entitled()
	p.sampled = now
	for pool := range entitled {
		if _, known := p.demand[pool]; !known {
			p.demand[pool] = Demand{}
		}
	}
	for pool, old := range p.demand {
		decay := math.Exp(-elapsed.Seconds() / (averagingLoads * load(gang.LoadKeyOfLaneKey(pool.Model)).Seconds()))
		d := Demand{pool, make([]float64, len(s.tiers)), old.SurplusFor + elapsed*time.Duration(min(1, len(old.Lanes)))}
		for tierIndex := range d.Lanes {
			d.Lanes[tierIndex] = decay*atTier(old.Lanes, tierIndex) + (1-decay)*atTier(entitled[pool], tierIndex)
		}
		p.demand[pool] = d
		if atTier(d.Lanes, math.MaxInt) < negligible {
			delete(p.demand, pool)
		}
	}
	p.findWidths()
	for pool, d := range p.demand {
		if !p.hasSurplus(pool) {
			d.SurplusFor = 0
			p.demand[pool] = d
		}
	}
}

// hasSurplus reports whether a model would meet its demand, over all widths, without a lane of a pool.
func (p *Planner) hasSurplus(pool cluster.Pool) bool {
	gpus := 0.0
	for _, width := range p.widths {
		other := cluster.Pool{Model: pool.Model, Width: width}
		gpus += float64(width) * (float64(p.cluster.PoolSize(other)) - atTier(p.demand[other].Lanes, math.MaxInt))
	}
	return gpus >= (1-surplusTolerance)*float64(pool.Width)
}

// SurplusFor returns how long a pool's model has been able to meet its demand without one of its lanes.
func (p *Planner) SurplusFor(pool cluster.Pool) time.Duration {
	if d := p.demand[pool]; d.SurplusFor > 0 && p.hasSurplus(pool) {
		return d.SurplusFor
	}
	return 0
}

func atTier(lanes []float64, tierIndex int) float64 {
	if len(lanes) == 0 {
		return 0
	}
	return max(0, lanes[min(tierIndex, len(lanes)-1)])
}

// CanSpareLane reports whether a pool can give a lane to another model's gang in a tier. The pool keeps enough lanes
// for the demand of that tier and the higher ones. It also keeps some headroom, so that noise alone moves few lanes.
// The demand is assumed to be Poisson, so its standard deviation is its square root.
func (p *Planner) CanSpareLane(pool cluster.Pool, tierIndex int) bool {
	demand := atTier(p.demand[pool].Lanes, tierIndex)
	return p.cluster.PoolSize(pool) > int(demand+headroom*math.Sqrt(demand))
}

// Need estimates the probability that a pool's gangs, of any tier, need its last lane.
func (p *Planner) Need(pool cluster.Pool) float64 {
	demand := atTier(p.demand[pool].Lanes, math.MaxInt)
	surplus := float64(p.cluster.PoolSize(pool)) - 0.5 - demand
	return math.Erfc(surplus/math.Sqrt(2*(demand+negligible))) / 2
}

// CopyNeed estimates the probability that a pool's gangs need a given copy of its model in host RAM.
func (p *Planner) CopyNeed(pool cluster.Pool) float64 {
	return min(1, atTier(p.demand[pool].Lanes, math.MaxInt)/float64(max(1, p.cluster.Copies(pool))))
}

// AboveMinimum returns how many lanes the model of a pool has beyond its configured minimum.
func (p *Planner) AboveMinimum(pool cluster.Pool) int {
	model := gang.ModelName(gang.ModelOfLaneKey(pool.Model))
	if p.minimum[model] == 0 {
		return math.MaxInt
	}
	// With load_together, each evicted lane may take a whole copy of the model with it.
	copies := p.cluster.ModelLanes(model) / gang.LanesPerLoadOfKey(pool.Model, pool.Width)
	return max(0, copies-p.minimum[model])
}
