package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// preloader chooses background loads. After anything has changed it sweeps the cluster once, in
// rounds of a limited number of nodes.
type preloader struct {
	e        *Engine
	requests warmpool.Requests
	sweep    SweepState
	omitted  bool
}

// SweepState is the progress of the search for background loads.
type SweepState struct {
	// At is the time of the last round.
	At time.Time `json:"at,omitzero"`
	// Next is the position of the next node to visit, and Left the number of nodes still to visit.
	Next int `json:"next,omitempty"`
	Left int `json:"left,omitempty"`
}

// OmitPreloads stops the engine from ordering background loads, for callers that cannot report their end.
func (e *Engine) OmitPreloads() { e.preloader.omitted = true }

func (p *preloader) enabled() bool {
	return p.e.cluster.Parks() && !p.omitted && !p.e.cfg.Policy.NoWarmPools
}

// restart has every node visited again.
func (p *preloader) restart() {
	if p.enabled() {
		p.sweep.Left = len(p.e.cluster.Nodes())
	}
}

// next returns when the next round is due, or the zero time.
func (p *preloader) next() time.Time {
	if p.sweep.Left <= 0 || !p.enabled() {
		return time.Time{}
	}
	return p.sweep.At.Add(tuning.preloadPeriod)
}

// note counts members of a size towards the recent demand for its pool.
func (p *preloader) note(s *shape, z *placement.Size, started, queued int) {
	if p.e.cluster.Parks() && s.lane != "" && !s.warmup && z.PerNode > 0 {
		p.requests.Add(s.pool(z), warmpool.Nodes{Within: z.Within.Names(), GPU: z.GPU, MemoryMiB: z.MemoryMiB}, started, queued, p.e.now)
	}
}

// value is that of a pool's last copy in host RAM, after adding some more. The wait for one of
// n lanes falls as 1/n, so the last copy saves about 1/n² of it.
func (p *preloader) value(pool cluster.Pool, more int) float64 {
	e := p.e
	key, copies := gang.LoadKeyOfLaneKey(pool.Model), float64(max(1, e.cluster.Copies(pool)+more))
	saves := max(e.models.load(key)-e.models.wake(key), time.Second) // the times may be unknown
	return p.requests.Demand(pool, e.now) * saves.Seconds() / (copies * copies)
}

// run follows the last pass, and reports whether it ordered any load.
func (p *preloader) run() bool {
	e := p.e
	if e.step.gainedCapacity {
		p.restart()
	}
	if p.sweep.Left <= 0 || !p.enabled() || e.now.Before(p.next()) {
		return false
	}
	p.countQueued()
	round, nodes := newPreloadRound(p), e.cluster.Nodes()
	round.serveReservations()
	visits := min(p.sweep.Left, len(nodes), tuning.preloadNodes)
	for i := range visits {
		round.visit(nodes[(p.sweep.Next+i)%len(nodes)])
	}
	p.sweep = SweepState{At: e.now, Next: (p.sweep.Next + visits) % len(nodes), Left: min(p.sweep.Left, len(nodes)) - visits}
	return round.ordered
}

// countQueued counts at most one pending member per node and class, so that a deep backlog does
// not displace every other model.
func (p *preloader) countQueued() {
	p.requests.Expire(p.e.now)
	for _, t := range p.e.tiers {
		for _, c := range t.classes {
			if z := &c.shape.sizes[0]; c.gpus > 0 && z.PerNode > 0 {
				p.note(c.shape, z, 0, min(max(1, c.gpus/z.PerNode), len(p.e.cluster.Nodes())))
			}
		}
	}
}

// preloadRound is one round of a sweep.
type preloadRound struct {
	*preloader
	// wanted lists the most valuable candidates for the lanes of each family and width.
	wanted map[cluster.Pool][]candidateModel
	// reserved are the models for which gangs have reserved lanes, which are not evicted.
	reserved map[reservedModel]bool
	ordered  bool
}

type candidateModel struct {
	warmpool.Request
	value float64 // of another copy
}

type reservedModel struct {
	node *cluster.Node
	key  string
}

func familyOf(p cluster.Pool) cluster.Pool {
	return cluster.Pool{Model: gang.FamilyOfLaneKey(p.Model), Width: p.Width}
}

func mostValuable(a, b candidateModel) int { return cmp.Compare(b.value, a.value) }

func newPreloadRound(p *preloader) *preloadRound {
	r := &preloadRound{preloader: p, wanted: make(map[cluster.Pool][]candidateModel), reserved: make(map[reservedModel]bool)}
	for _, request := range p.requests.All() {
		if p.e.models.load(gang.LoadKeyOfLaneKey(request.Pool.Model)) == 0 {
			continue // tenants choose the names, and it may not even exist
		}
		family := familyOf(request.Pool)
		r.wanted[family] = append(r.wanted[family], candidateModel{request, p.value(request.Pool, 1)})
	}
	for family, all := range r.wanted {
		slices.SortStableFunc(all, mostValuable)
		r.wanted[family] = all[:min(len(all), tuning.preloadModels)]
	}
	return r
}

// serveReservations loads the models of pending gangs into the lanes that they have reserved.
func (r *preloadRound) serveReservations() {
	for _, res := range r.e.calendar.All() {
		w := r.e.queue.byID[res.Owner]
		if w == nil {
			continue
		}
		for _, h := range res.Holds {
			n := h.Timeline.Node
			l := n.Lane(h.GPUs)
			if l == nil || l.RAM == nil {
				continue
			}
			r.reserved[reservedModel{n, w.shape.lane}] = true
			if l.Switches(w.shape.lane, h.GPUs) && !l.RAM.Has(w.shape.lane) && w.sizes[0].Within.Has(n) && r.mayLoad(n, l) {
				if evict, _, ok := r.room(n, l); ok {
					r.order(n, l, w.shape.lane, evict)
				}
			}
		}
	}
}

// visit gives each of a node's lanes the most valuable model that it lacks, if that is worth an eviction.
func (r *preloadRound) visit(n *cluster.Node) {
	for i := range n.Loaded() {
		l := &n.Loaded()[i]
		if !r.mayLoad(n, l) {
			continue
		}
		wanted := r.wanted[familyOf(l.Pool())]
		at := slices.IndexFunc(wanted, func(c candidateModel) bool {
			return c.Pool.Model != l.Model && !l.RAM.Has(c.Pool.Model) && c.Nodes.Has(r.e.cluster, n)
		})
		if at < 0 {
			continue
		}
		if evict, lost, ok := r.room(n, l); ok && wanted[at].value > tuning.preloadGain*lost {
			r.order(n, l, wanted[at].Pool.Model, evict)
			wanted[at].value = r.value(wanted[at].Pool, 1)
			slices.SortStableFunc(wanted, mostValuable)
		}
	}
}

// mayLoad reports whether a lane can start a background load. It loads one model at a time.
func (r *preloadRound) mayLoad(n *cluster.Node, l *cluster.WarmSet) bool {
	e, ram := r.e, l.RAM
	if ram == nil || ram.Slots == 0 || ram.NoPreload || ram.Loading != "" || e.now.UnixNano() < ram.RetryAt || !n.Usable().Has(l.GPUs) || mustLeave(n) {
		return false
	}
	return !slices.ContainsFunc(e.runs.byNode[n], func(s *seat) bool {
		return s.GPUs&l.GPUs != 0 && s.run != nil && (s.run.loading(e.now) || s.run.starting(&e.cfg, e.now))
	})
}

// room returns the model that a load would evict, if any, and its value. It reports false if none may go.
func (r *preloadRound) room(n *cluster.Node, l *cluster.WarmSet) (evict string, lost float64, ok bool) {
	if !l.RAM.Full() {
		return "", 0, true
	}
	for _, key := range l.RAM.Parked {
		if v := r.value(cluster.Pool{Model: key, Width: l.GPUs.Count()}, 0); !r.reserved[reservedModel{n, key}] && (!ok || v < lost) {
			evict, lost, ok = key, v, true
		}
	}
	return evict, lost, ok
}

func (r *preloadRound) order(n *cluster.Node, l *cluster.WarmSet, key, evict string) {
	e, ram := r.e, l.RAM.Without(evict)
	load := e.models.load(gang.LoadKeyOfLaneKey(key))
	ram.Loading, ram.LoadedBy, ram.RetryAt = key, e.now.Add(load).UnixNano(), e.now.Add(max(load, tuning.preloadRetry)).UnixNano()
	n.SetRAM(l.GPUs, ram)
	r.ordered = true
	e.emit(Preload{Place: gang.Member{Node: n.ID, GPUs: l.GPUs.Indexes()}, Model: key, Evict: evict})
}
