package warmpool

import (
	"cmp"
	"math"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Supply is an upper bound on the GPUs that one tier's gangs can take now. It lets a
// scheduling pass rule out most gangs without a search.
type Supply struct {
	planner  *Planner
	rank     int
	pools    []poolSupply   // the first stands for GPUs without weights
	reserved []reservedGPUs // by time
	idle     []idleGPUs
	declared bool // a free node was declared warm, for lanes of any width
	known    []knownHorizon
}

// poolSupply counts a pool's GPUs. left and unused are scratch space for Horizon.
type poolSupply struct {
	pool                                   cluster.Pool
	free, preemptible, spare, left, unused int
}

type idleGPUs struct {
	since      int64
	pool, gpus int
}

type reservedGPUs struct {
	from       int64
	pool, gpus int
}

// Horizon is the latest end, in Unix nanoseconds, with which a gang might start warm
// or cold without delaying a reservation. Preempts is set if preemption might suffice.
type Horizon struct {
	Warm, Cold int64
	Preempts   bool
}

type knownHorizon struct {
	own, gpus int
	reach     Reach
	idleSince int64
	Horizon
}

// Count starts over from the cluster's free GPUs, for the tier of a rank.
func (s *Supply) Count(p *Planner, rank int) {
	*s = Supply{planner: p, rank: rank, pools: append(s.pools[:0], poolSupply{spare: math.MaxInt}), reserved: s.reserved[:0], idle: s.idle[:0], known: s.known[:0]}
	for n := range p.cluster.FreeNodes() {
		s.declared = s.declared || n.DeclaredWarm()
		s.split(n, n.Free(), func(pool, gpus int, since int64) {
			s.pools[pool].free += gpus
			s.idle = append(s.idle, idleGPUs{since, pool, gpus})
		})
	}
}

// split attributes free GPUs of a node to pools.
func (s *Supply) split(n *cluster.Node, gpus cluster.Mask, add func(pool, gpus int, idleSince int64)) {
	for _, lane := range n.Loaded() {
		if lane.GPUs&gpus != 0 && n.Free().Has(lane.GPUs) {
			add(s.index(lane.Pool()), (lane.GPUs & gpus).Count(), lane.Released)
			gpus &^= lane.GPUs
		}
	}
	if gpus != 0 {
		add(0, gpus.Count(), 0)
	}
}

func (s *Supply) index(pool cluster.Pool) int {
	if pool.Model == "" {
		return 0
	}
	if i := s.find(pool); i >= 0 {
		return i
	}
	s.pools = append(s.pools, poolSupply{pool: pool, spare: s.planner.Spare(pool, s.rank) * pool.Width})
	return len(s.pools) - 1
}

func (s *Supply) find(pool cluster.Pool) int {
	for i := range s.pools {
		if p := &s.pools[i].pool; p.Width == pool.Width && p.Model == pool.Model {
			return i
		}
	}
	return -1
}

// AddPreemptible adds busy lanes that the tier may preempt.
func (s *Supply) AddPreemptible(pool cluster.Pool, lanes int) {
	i := s.index(pool)
	s.pools[i].preemptible += lanes * pool.Width
}

// Reserve notes that free GPUs are reserved from a time on. No GPU may be passed twice.
func (s *Supply) Reserve(n *cluster.Node, gpus cluster.Mask, from int64) {
	s.known = s.known[:0]
	at, _ := slices.BinarySearchFunc(s.reserved, from, func(r reservedGPUs, from int64) int { return cmp.Compare(r.from, from) })
	s.split(n, gpus, func(pool, gpus int, _ int64) {
		s.reserved = slices.Insert(s.reserved, at, reservedGPUs{from, pool, gpus})
	})
}

// Horizon bounds what a gang of a pool can get that needs so many GPUs. For idleSince, see Claimant.
func (s *Supply) Horizon(pool cluster.Pool, gpus int, reach Reach, idleSince int64) Horizon {
	own := s.find(pool)
	for i := range s.known {
		if k := &s.known[i]; k.own == own && k.gpus == gpus && k.reach == reach && k.idleSince == idleSince {
			return k.Horizon
		}
	}
	s.countUnused(idleSince)
	h := s.horizon(own, gpus, reach)
	s.known = append(s.known, knownHorizon{own, gpus, reach, idleSince, h})
	return h
}

func (s *Supply) countUnused(idleSince int64) {
	for i := range s.pools {
		s.pools[i].unused = 0
	}
	for _, idle := range s.idle {
		if idle.since <= idleSince {
			s.pools[idle.pool].unused += idle.gpus
		}
	}
}

// horizon removes reserved GPUs in the order of time until too few are left.
func (s *Supply) horizon(own, gpus int, reach Reach) Horizon {
	within := func(pool, count int) int {
		if pool == own || reach > SpareLanes {
			return count
		}
		return min(count, max(s.pools[pool].spare, s.pools[pool].unused))
	}
	free, preemptible := 0, 0
	for i := range s.pools {
		p := &s.pools[i]
		p.left = p.free
		free += within(i, p.left)
		if i == own || reach > SpareLanes {
			preemptible += p.preemptible
		} else {
			preemptible += min(p.preemptible, p.spare)
		}
	}
	h := Horizon{Warm: math.MinInt64, Cold: math.MinInt64}
	extend := func(to int64) {
		if free >= gpus {
			h.Cold = to
		}
		if s.declared || own >= 0 && s.pools[own].left >= gpus {
			h.Warm = to
		}
	}
	for _, r := range s.reserved {
		extend(r.from)
		p := &s.pools[r.pool]
		free += within(r.pool, p.left-r.gpus) - within(r.pool, p.left)
		p.left -= r.gpus
	}
	extend(math.MaxInt64)
	h.Preempts = preemptible > 0 && free+preemptible >= gpus
	return h
}
