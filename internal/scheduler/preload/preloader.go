package preload

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/state"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

const (
	// A background load evicts a parked model only if the new model has over preloadGain times its value, or if the
	// load is for a gang that has reserved the lane. After a failed load, a lane waits for the load time, and at least
	// for preloadRetry.
	preloadGain  = 2
	preloadRetry = 10 * time.Second
	// Every preloadPeriod, a round visits preloadNodes nodes and considers the best preloadModels models of each family.
	preloadPeriod = time.Second
	preloadNodes  = 128
	preloadModels = 32
)

// Preloader chooses background loads. After anything has changed it sweeps the cluster once, in
// rounds of a limited number of nodes.
type Preloader struct {
	Engine   *state.Engine
	Requests warmpool.Requests
	Sweep    SweepState
	Omitted  bool
}

// SweepState is the progress of the search for background loads.
type SweepState struct {
	// At is the time of the last round.
	At time.Time `json:"at,omitzero"`
	// Next is the position of the next node to visit, and Left the number of nodes still to visit.
	Next int `json:"next,omitempty"`
	Left int `json:"left,omitempty"`
}

func (p *Preloader) enabled() bool {
	return p.Engine.Cluster.HasParking() && !p.Omitted && !p.Engine.Config.Policy.NoWarmPools
}

// Restart schedules another visit to every node.
func (p *Preloader) Restart() {
	if p.enabled() {
		p.Sweep.Left = len(p.Engine.Cluster.Nodes())
	}
}

// Next returns when the next round is due, or the zero time.
func (p *Preloader) Next() time.Time {
	if p.Sweep.Left <= 0 || !p.enabled() {
		return time.Time{}
	}
	return p.Sweep.At.Add(preloadPeriod)
}

// RecordDemand adds started and queued members of a size to the recent demand for its pool.
func (p *Preloader) RecordDemand(s *shape.Shape, size *placement.Size, started, queued int) {
	if p.Engine.Cluster.HasParking() && s.Lane != "" && !s.Warmup && size.PerNode > 0 {
		p.Requests.Add(s.Pool(size), warmpool.Nodes{Within: size.Within.Names(), GPU: size.GPU, MemoryMiB: size.MemoryMiB}, started, queued, p.Engine.Now)
	}
}

// copyValue returns the value of the last copy of a pool's model in host RAM, if the cluster had extraCopies more
// copies. With n copies, the wait for a lane is proportional to 1/n. The last copy therefore saves about 1/n² of the
// wait.
func (p *Preloader) copyValue(pool cluster.Pool, extraCopies int) float64 {
	e := p.Engine
	key := gang.LoadKeyOfLaneKey(pool.Model)
	copies := float64(max(1, e.Cluster.Copies(pool)+extraCopies))
	saves := max(e.Models.Load(key)-e.Models.WakeTime(key), time.Second) // The floor applies if the times are unknown.
	return p.Requests.Demand(pool, e.Now) * saves.Seconds() / (copies * copies)
}

// Run performs a round if one is due, and reports whether it ordered any load. Call it after the last pass.
func (p *Preloader) Run() bool {
	e := p.Engine
	if e.Step.GainedCapacity {
		p.Restart()
	}
	if p.Sweep.Left <= 0 || !p.enabled() || e.Now.Before(p.Next()) {
		return false
	}
	p.countQueued()
	round := NewPreloadRound(p)
	nodes := e.Cluster.Nodes()
	round.loadReservedModels()
	visits := min(p.Sweep.Left, len(nodes), preloadNodes)
	for i := range visits {
		round.visit(nodes[(p.Sweep.Next+i)%len(nodes)])
	}
	p.Sweep = SweepState{At: e.Now, Next: (p.Sweep.Next + visits) % len(nodes), Left: min(p.Sweep.Left, len(nodes)) - visits}
	return round.ordered
}

// countQueued records the demand of the pending gangs. For each shape and tier, it counts at most as many members as
// there are nodes, so that a deep backlog does not displace every other model.
func (p *Preloader) countQueued() {
	p.Requests.Expire(p.Engine.Now)
	for _, t := range p.Engine.Tiers {
		for _, c := range t.ShapeClasses {
			if size := &c.Shape.Sizes[0]; c.RequestedGPUs > 0 && size.PerNode > 0 {
				p.RecordDemand(c.Shape, size, 0, min(max(1, c.RequestedGPUs/size.PerNode), len(p.Engine.Cluster.Nodes())))
			}
		}
	}
}

// PreloadRound is one round of a sweep.
type PreloadRound struct {
	*Preloader
	// Wanted lists the most valuable candidates for the lanes of each family and width.
	Wanted map[cluster.Pool][]candidateModel
	// reserved holds the models for which gangs have reserved lanes. These are not evicted.
	reserved map[reservedModel]bool
	ordered  bool
}

type candidateModel struct {
	warmpool.Request
	value float64 // the value of one more copy
}

type reservedModel struct {
	node *cluster.Node
	key  string
}

func byValueDescending(a, b candidateModel) int { return cmp.Compare(b.value, a.value) }

// NewPreloadRound returns a round that has ranked the recently requested models.
func NewPreloadRound(p *Preloader) *PreloadRound {
	r := &PreloadRound{Preloader: p, Wanted: make(map[cluster.Pool][]candidateModel), reserved: make(map[reservedModel]bool)}
	for _, request := range p.Requests.All() {
		if p.Engine.Models.Load(gang.LoadKeyOfLaneKey(request.Pool.Model)) == 0 {
			continue // Tenants choose model names, so a model without a load time may not exist.
		}
		family := shape.FamilyOf(request.Pool)
		r.Wanted[family] = append(r.Wanted[family], candidateModel{request, p.copyValue(request.Pool, 1)})
	}
	for family, all := range r.Wanted {
		slices.SortStableFunc(all, byValueDescending)
		r.Wanted[family] = all[:min(len(all), preloadModels)]
	}
	return r
}

// loadReservedModels loads the models of pending gangs into the lanes that they have reserved.
func (r *PreloadRound) loadReservedModels() {
	for _, res := range r.Engine.Calendar.All() {
		pending := r.Engine.Queue.ByID[res.Owner]
		if pending == nil {
			continue
		}
		for _, h := range res.Holds {
			n := h.Timeline.Node
			l := n.Lane(h.GPUs)
			if l == nil || l.RAM == nil {
				continue
			}
			r.reserved[reservedModel{n, pending.Shape.Lane}] = true
			if l.CanSwitchTo(pending.Shape.Lane, h.GPUs) && !l.RAM.Has(pending.Shape.Lane) && pending.Sizes[0].Allows(n) && r.mayLoad(n, l) {
				if evict, _, ok := r.chooseEviction(n, l); ok {
					r.EmitPreload(n, l, pending.Shape.Lane, evict)
				}
			}
		}
	}
}

// visit gives each of a node's lanes the most valuable model that it lacks, if that is worth an eviction.
func (r *PreloadRound) visit(n *cluster.Node) {
	for i := range n.Loaded() {
		l := &n.Loaded()[i]
		if !r.mayLoad(n, l) {
			continue
		}
		wanted := r.Wanted[shape.FamilyOf(l.Pool())]
		at := slices.IndexFunc(wanted, func(c candidateModel) bool {
			return c.Pool.Model != l.Model && !l.RAM.Has(c.Pool.Model) && c.Nodes.Has(r.Engine.Cluster, n)
		})
		if at < 0 {
			continue
		}
		if evict, lost, ok := r.chooseEviction(n, l); ok && wanted[at].value > preloadGain*lost {
			r.EmitPreload(n, l, wanted[at].Pool.Model, evict)
			wanted[at].value = r.copyValue(wanted[at].Pool, 1)
			slices.SortStableFunc(wanted, byValueDescending)
		}
	}
}

// mayLoad reports whether a lane can start a background load. It loads one model at a time.
func (r *PreloadRound) mayLoad(n *cluster.Node, l *cluster.WarmSet) bool {
	e := r.Engine
	ram := l.RAM
	if ram == nil || ram.Slots == 0 || ram.NoPreload || ram.Loading != "" || e.Now.UnixNano() < ram.RetryAt || !n.Usable().Has(l.GPUs) || state.MustLeave(n) {
		return false
	}
	return !slices.ContainsFunc(e.Runs.ByNode[n], func(s *state.Seat) bool {
		return s.GPUs&l.GPUs != 0 && s.Run != nil && (s.Run.Loading(e.Now) || s.Run.FirstStepOverdue(&e.Config, e.Now))
	})
}

// chooseEviction returns the model that a load would evict, if any, and its value. ok is false if the RAM is full and
// no model may be evicted.
func (r *PreloadRound) chooseEviction(n *cluster.Node, l *cluster.WarmSet) (evict string, lost float64, ok bool) {
	if !l.RAM.Full() {
		return "", 0, true
	}
	for _, key := range l.RAM.Parked {
		if v := r.copyValue(cluster.Pool{Model: key, Width: l.GPUs.Count()}, 0); !r.reserved[reservedModel{n, key}] && (!ok || v < lost) {
			evict = key
			lost = v
			ok = true
		}
	}
	return evict, lost, ok
}

// EmitPreload emits a Preload for a lane. The model replaces evict, unless that is empty.
func (r *PreloadRound) EmitPreload(n *cluster.Node, l *cluster.WarmSet, key, evict string) {
	e := r.Engine
	ram := l.RAM.Without(evict)
	load := e.Models.Load(gang.LoadKeyOfLaneKey(key))
	ram.Loading = key
	ram.LoadedBy = e.Now.Add(load).UnixNano()
	ram.RetryAt = e.Now.Add(max(load, preloadRetry)).UnixNano()
	n.SetRAM(l.GPUs, ram)
	r.ordered = true
	e.Emit(contract.Preload{Place: gang.Member{Node: n.ID, GPUs: l.GPUs.Indexes()}, Model: key, Evict: evict})
}
