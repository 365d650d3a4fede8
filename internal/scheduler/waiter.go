package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// defaultEstimate is supposed of a gang that gives none.
const defaultEstimate = 10 * time.Minute

// waiter is a gang in the queue.
type waiter struct {
	Gang
	tier   *tier
	tenant *fairshare.Account
	shape  *shape
	// estimate of its whole run, at the preferred size and at speed 1.
	estimate time.Duration
	shortest time.Duration // that it can take

	// code is why it waits where own is set; else its class has that. judged is the
	// decision in which it was last looked at by itself.
	code     gang.Code
	own      bool
	judged   uint64
	class    *class
	subqueue *subqueue
	// why is the code that this decision found.
	why   gang.Code
	ahead gang.ID // who is ahead of it, where the code is about that
	round uint64  // in which its turn came last
	// seen: its code is to be found anew.
	seen bool
	// entered is the decision in which it came to wait.
	entered uint64
	phase   phase // of the order, in which that was
	// start is when its reservation was told last to be; zero where it never
	// held one. claims is the round in which it held one last.
	start  time.Time
	claims uint64
	// since is when it came to hold one, due when it should have started if those
	// that were let go before it since then had kept to their estimates.
	since, due time.Time
	// claim is the one that it held last.
	claim *reservation.Reservation
	// passed counts the GPUs of those that started from behind it, and run.
	passed int
	// leading is how long it has been the first blocked one of its tier.
	leading time.Duration
	// place is that in the order, from 1, when all were lined up last.
	place int
	// deadline ends its wait for warm lanes; zero until it first reaches the front of its tier.
	deadline time.Time
	// warmDue is the round in which it last reserved warm lanes that are due before a load would end.
	warmDue uint64
	// plan is the preemption under way for it.
	plan *plan
}

// shape is all of a gang that decides where it fits: gangs of one shape fit,
// or do not, together.
type shape struct {
	key     string
	sizes   []placement.Size // the preferred one first, then the others, largest first
	load    time.Duration
	model   string
	lane    string // the key of the warm lanes that it can use
	speed   map[string]float64
	gangs   int // that wait
	users   int // gangs that wait or run
	classes []*class
	// pooled shapes follow the warm-pool rules, and belong to one tier.
	pooled bool

	// failed is the engine's room when no size of it fitted last; stuck says
	// that not even an idle cluster would have done, of the edition tried.
	failed uint64
	stuck  bool
	tried  uint64
	// failedIn is the decision in which that was found.
	failedIn uint64
	// futile is how things stood when no victims helped its gangs, by tier.
	futile map[*tier]uint64
	// coded is the version of the cluster for which its code was found last.
	coded uint64
	code  gang.Code
	// In the round longRound, gangs that take as much time as long, or more, would
	// have delayed others or run into a window: longWhy says which.
	longRound uint64
	long      time.Duration
	longWhy   gang.Code
}

// newWaiter checks a gang against the cluster as it would be with everything
// in order and idle. Its error is a *gang.RefusedError: the gang can never run
// here.
func (e *Engine) newWaiter(g Gang, t *tier) (*waiter, error) {
	w := &waiter{Gang: g, own: true, tier: t, tenant: e.ledger.Account(g.Spec.Tenant), estimate: estimateOf(g.Spec)}
	for w.estimate <= g.Done {
		w.estimate = grown(w.estimate)
	}
	var err error
	if w.shape, err = e.shapeOf(g); err == nil {
		least := slices.MinFunc(w.shape.sizes, func(a, b placement.Size) int { return cmp.Compare(a.GPUs(), b.GPUs()) }).GPUs()
		if most := w.tenant.MaxGPUs; most > 0 && !g.Accepted && least > most {
			e.forgetShape(w.shape)
			return nil, gang.OverQuota.Refuse("gpus", "%d requested, but tenant %q has a quota of %d (max_gpus)", least, g.Spec.Tenant, most)
		}
		w.shortest = w.atLeast()
		e.unknown = e.unknown || w.shape.unknown()
	}
	return w, err
}

// smallest is the least number of GPUs that a gang can run on.
func smallest(s *gang.Spec) int {
	if len(s.Elastic) > 0 {
		return s.Elastic[0].GPUs
	}
	return s.GPUs
}

// measure notes how long members of a shape's model take to start where they are not
// warm, and how fast it runs.
func (e *Engine) measure(sh *shape) {
	m := e.models[gang.ModelName(sh.model)]
	sh.load, sh.speed = e.Load(sh.model), m.Speed
	if sh.model != "" {
		sh.load += e.cfg.Opening
	}
}

// shapeOf finds or makes the shape of a gang.
func (e *Engine) shapeOf(g Gang) (*shape, error) {
	s, lane := g.Spec, e.laneKey(g.Spec.LaneKey())
	key := fmt.Sprint(s.GPUs, s.GPUsPerNode, s.GPU, s.GPUMemoryMiB, s.MemberNeed, s.Topology, s.Elastic, lane, g.Avoid, s.Checkpoint != nil, g.Only)
	if len(g.Within) > 0 {
		key += fmt.Sprintf(" within %q", g.Within)
	}
	if s.Warmup {
		key += " warmup"
	}
	pooled := e.loadMatters(g)
	if pooled {
		key += " pooled " + s.Tier
	}
	if sh := e.shapes[key]; sh != nil && !sh.unknown() {
		return sh, nil
	}
	sh := &shape{key: key, pooled: pooled, model: s.Model, lane: lane, futile: make(map[*tier]uint64)}
	e.measure(sh)
	sizes := slices.Clone(s.Elastic)
	if len(sizes) == 0 {
		sizes = []gang.Size{{GPUs: s.GPUs, Run: 1}}
	}
	preferred := sizes[slices.IndexFunc(sizes, func(z gang.Size) bool { return z.GPUs == s.GPUs })].Run
	slices.SortFunc(sizes, func(a, b gang.Size) int {
		return cmp.Or(cmp.Compare(btoi(a.GPUs != s.GPUs), btoi(b.GPUs != s.GPUs)), cmp.Compare(b.GPUs, a.GPUs))
	})
	if only := slices.DeleteFunc(slices.Clone(sizes), func(z gang.Size) bool { return z.GPUs != g.Only }); len(only) > 0 {
		sizes = only
	}
	var refused error
	for _, z := range sizes {
		r, err := e.request(g, z.GPUs)
		if err == nil && r.PerNode > 0 && r.Members*r.PerNode != z.GPUs {
			continue // not so many members as the nodes' size suggests
		}
		if err != nil {
			refused = cmp.Or(refused, err)
			continue
		}
		sh.sizes = append(sh.sizes, placement.Size{Request: r, Slower: float64(z.Run) / float64(preferred)})
	}
	if len(sh.sizes) == 0 {
		return nil, cmp.Or(refused, gang.Unschedulable.Refuse("gpus_per_node", "no size of the gang is a multiple of %d", s.GPUsPerNode))
	}
	e.shapes[key] = sh
	return sh, nil
}

// forgetShape drops a shape with which nobody waits.
func (e *Engine) forgetShape(s *shape) {
	if s.gangs == 0 && e.shapes[s.key] == s {
		delete(e.shapes, s.key)
	}
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// unknown shapes were made before a node was there that could tell how large
// their members are.
func (s *shape) unknown() bool { return s.sizes[0].PerNode == 0 }

// learnShapes gives gangs that came before any node a shape.
func (e *Engine) learnShapes() {
	if !e.unknown || len(e.cluster.Nodes()) == 0 {
		return
	}
	e.unknown = false
	for _, w := range slices.SortedFunc(maps.Values(e.waiting), func(a, b *waiter) int { return cmp.Compare(a.Seq, b.Seq) }) {
		if w.shape.unknown() {
			e.reshape(w)
		}
	}
}

// reshape derives the shape of a pending gang again.
func (e *Engine) reshape(w *waiter) {
	e.dequeue(w)
	e.enqueueReshaped(w)
}

func (e *Engine) enqueueReshaped(w *waiter) {
	if s, err := e.shapeOf(w.Gang); err == nil {
		w.shape = s
		w.shortest = w.atLeast()
	}
	e.unknown = e.unknown || w.shape.unknown()
	e.enqueue(w)
}

// withinCap lists the sizes at which a gang breaks no cap of its tenant.
func (e *Engine) withinCap(w *waiter) []placement.Size {
	most := w.tenant.MaxGPUs
	if most == 0 {
		return w.shape.sizes
	}
	var out []placement.Size
	for _, z := range w.shape.sizes {
		if w.tenant.Running+w.tenant.Planned+z.GPUs() <= most {
			out = append(out, z)
		}
	}
	return out
}

// timing describes the gang's remaining work for a start at now.
func (w *waiter) timing(now time.Time) placement.Timing {
	t := placement.Timing{Now: now, Model: w.shape.lane, Load: w.shape.load, Work: w.estimate - w.Done, Speed: w.shape.speed}
	if c := w.Spec.Checkpoint; c != nil && w.Done > 0 {
		t.Restore = c.Restore
	}
	return t
}

func (s *shape) speedOn(gpu string) float64 {
	if v, has := s.speed[gpu]; has {
		return v
	}
	return 1
}

// atLeast is a lower bound of how long a gang takes at any size, anywhere.
func (w *waiter) atLeast() time.Duration {
	best := time.Duration(math.MaxInt64)
	for _, z := range w.shape.sizes {
		fastest := 1.0
		for _, v := range w.shape.speed {
			fastest = max(fastest, v)
		}
		best = min(best, time.Duration(float64(w.estimate-w.Done)*z.Slower/fastest))
	}
	return best
}

// enqueue puts a gang in its place in the queue.
func (e *Engine) enqueue(w *waiter) {
	w.shape.gangs++
	e.use(w.shape)
	e.await(w)
	w.entered = e.decision
	w.tier.insert(w)
	e.look(w)
}

// await has a gang among those that wait.
func (e *Engine) await(w *waiter) {
	e.waiting[w.ID] = w
	w.tenant.Waiting++
	w.tenant.Overtaken += btoi(w.passed != 0)
	if !w.NotBefore.IsZero() {
		e.resting = append(e.resting, w)
	}
}

func (e *Engine) dequeue(w *waiter) {
	w.tier.remove(w)
	delete(e.waiting, w.ID)
	w.tenant.Waiting--
	w.tenant.Overtaken -= btoi(w.passed != 0)
	if !w.NotBefore.IsZero() {
		e.resting = slices.DeleteFunc(e.resting, func(o *waiter) bool { return o == w })
	}
	w.shape.gangs--
	e.disuse(w.shape)
	e.forgetShape(w.shape)
}

// use has members of each size of a shape expected, as long as a gang of it waits
// or runs: that may run on at another one.
func (e *Engine) use(s *shape) {
	if s.users++; s.users == 1 {
		s.eachNeed(e.cluster.Expect)
	}
}

func (e *Engine) disuse(s *shape) {
	if s.users--; s.users == 0 {
		s.eachNeed(e.cluster.Dismiss)
	}
}

func (s *shape) eachNeed(tell func(need gang.Need, gpus int)) {
	for _, z := range s.sizes {
		if z.PerNode > 0 {
			tell(z.Need, z.PerNode)
		}
	}
}

// stuckNow reports whether even an idle cluster, as it is now, could not run
// the shape.
func (e *Engine) stuckNow(s *shape) bool {
	for _, z := range s.sizes {
		if e.placer.CouldRun(z.Request) {
			return false
		}
	}
	return true
}
