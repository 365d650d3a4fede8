package scheduler

import (
	"container/heap"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
)

// run is an attempt that holds GPUs.
type run struct {
	// What says whether it may be stopped lies together: that is asked of all runs in
	// most decisions.
	tier  *tier
	stop  *Stop // the order to end, if there is one
	began time.Time
	// owed: it was started under a min_share, by credit or within a guarantee,
	// and the tiers above do not stop it.
	owed bool
	spec *gang.Spec

	id      gang.ID
	seq     uint64
	attempt int
	tenant  *fairshare.Account
	shape   *shape
	place   gang.Placement
	size    placement.Size
	gpu     string  // model
	seats   []*seat // by member; nil where it is released, or was never known
	left    int     // seats that are held

	// ready is when it is expected to run, done what it had then, rate what it
	// does in a second, in seconds of run time at the preferred size and speed 1.
	ready time.Time
	done  time.Duration
	rate  float64
	// cold is set if it loads weights until ready. Only the warm-pool rules track that.
	cold bool
	// saved is what its checkpoints hold; tellsSaves says that they are told of.
	saved      time.Duration
	tellsSaves bool
	// estimate of its whole run, at the preferred size and speed 1; end is when
	// it should be over.
	estimate time.Duration
	end      time.Time
	at       int // in the queue of ends

	// passing: it was let go before gangs that held a reservation.
	passing bool
	// behind are the gangs that it passed: older ones of its tenant that waited.
	behind []*waiter
	plan   *plan
}

// seat is one member of a run; its run is nil where nothing is known of it.
type seat struct {
	run *run
	preemption.Holding
}

// These methods implement preemption.Run.

func (r *run) Started() (time.Time, uint64) { return r.began, r.seq }
func (r *run) Account() *fairshare.Account  { return r.tenant }
func (r *run) Placement() gang.Placement    { return r.place }
func (r *run) Holding(member int) *preemption.Holding {
	if s := r.seats[member]; s != nil {
		return &s.Holding
	}
	return nil
}

// start carries out what was found for a gang.
func (e *Engine) start(w *waiter, f *placement.Result) {
	r := &run{
		id: w.ID, seq: w.Seq, attempt: w.Attempt, spec: w.Spec, tier: w.tier, tenant: w.tenant, shape: w.shape,
		place: f.Members, size: f.Size, gpu: f.GPU, seats: make([]*seat, len(f.Members)), left: len(f.Members),
		began: e.now, ready: e.now.Add(w.timing(e.now).Startup(f.Warm)), done: w.Done, saved: w.Done,
		rate: w.shape.speedOn(f.GPU) / f.Size.Slower, estimate: w.estimate,
	}
	r.owed = e.owes(w, f.Size.GPUs())
	r.cold = !f.Warm && e.keepsWarm() && w.shape.load > e.cfg.Opening
	r.end = r.expectedEnd()
	warm := 0
	for i, m := range f.Members {
		n, gpus := e.cluster.Node(m.Node), cluster.MaskOf(m.GPUs)
		if w.Spec.Model != "" && n.Warm(w.shape.lane, gpus) {
			warm++
		}
		if w.Spec.Reuse == gang.ReuseNever && e.keepsWarm() {
			n.Heat("", gpus) // its lane closes when it ends
		} else {
			n.Heat(w.shape.lane, gpus)
		}
		e.cluster.Expect(w.Spec.MemberNeed, gpus.Count())
		e.cluster.Take(n, gpus, w.Spec.MemberNeed)
		r.seats[i] = &seat{r, preemption.Holding{Node: n, GPUs: gpus, Need: w.Spec.MemberNeed}}
		e.seats[Seat{w.ID, w.Attempt, i}] = r.seats[i]
		e.calendar.SetUntil(n, gpus, r.end)
	}
	w.tenant.Running += f.Size.GPUs()
	w.tier.running += f.Size.GPUs()
	e.runs[w.ID] = r
	e.begun = append(e.begun, r)
	e.starts++
	heap.Push(&e.ends, r)
	e.mayResize(r)
	e.protect(r)
	r.tier.index(r, +1)
	e.use(r.shape)
	e.dequeue(w)
	e.decide(Start{ID: w.ID, Attempt: w.Attempt, Placement: f.Members, GPUs: f.Size.GPUs(), Warm: warm, Done: w.Done, Owed: r.owed})
}

// owes reports whether a gang starts with so many GPUs under the min_share of its
// tier or within the guarantee of its tenant. What is wider than what is missing of
// the min_share costs the credit that it was let ahead for.
func (e *Engine) owes(w *waiter, gpus int) bool {
	switch {
	case e.cfg.Policy.Arrival:
		return false
	case float64(gpus) <= e.missing(w.tier), e.withinGuarantee(w, gpus):
		return true
	case w.phase == byMinShare && w.tier.credit >= w.price():
		w.tier.credit -= w.price()
		return true
	}
	return false
}

// release takes back the GPUs of a seat.
func (e *Engine) release(at Seat, s *seat) {
	e.cluster.Release(s.Node, s.GPUs, s.Need)
	e.cluster.Dismiss(s.Need, max(1, s.GPUs.Count()))
	e.calendar.SetUntil(s.Node, s.GPUs, time.Time{})
	delete(e.seats, at)
	e.gained = append(e.gained, s.Node)
	if e.keepsWarm() {
		s.Node.MarkIdle(s.GPUs, e.now.UnixNano())
	}
	r := s.run
	if r == nil {
		return
	}
	if r.loading(e.now) && r.stop != nil && r.stop.Cause != "" {
		s.Node.Heat("", s.GPUs) // the load was interrupted
	}
	for _, w := range r.behind {
		e.pass(w, -s.GPUs.Count())
	}
	r.tenant.Running -= s.GPUs.Count()
	r.tier.running -= s.GPUs.Count()
	r.seats[at.Member] = nil
	if r.left--; r.left > 0 {
		return
	}
	r.tier.index(r, -1)
	e.disuse(r.shape)
	if len(r.spec.Elastic) > 0 {
		e.elastic = slices.DeleteFunc(e.elastic, func(o *run) bool { return o == r })
	}
	r.tier.protected = slices.DeleteFunc(r.tier.protected, func(o *run) bool { return o == r })
	if r.at >= 0 {
		heap.Remove(&e.ends, r.at)
	}
	if e.runs[at.ID] == r {
		delete(e.runs, at.ID)
	}
}

// ran is the time that a run has run by now.
func (r *run) ran(now time.Time) time.Duration { return max(0, now.Sub(r.ready)) }

// progress is the run time that it has done by now, at the preferred size and
// at speed 1.
func (r *run) progress(now time.Time) time.Duration {
	return r.done + time.Duration(float64(r.ran(now))*r.rate)
}

// unsaved is the time that it has run since its last checkpoint.
func (r *run) unsaved(now time.Time) time.Duration {
	c := r.spec.Checkpoint
	switch {
	case c == nil:
		return r.ran(now) + time.Duration(float64(r.done)/r.rate)
	case r.tellsSaves:
		return time.Duration(float64(r.progress(now)-r.saved) / r.rate)
	case c.Every == 0:
		return r.ran(now)
	}
	return r.ran(now) % c.Every
}

func (r *run) expectedEnd() time.Time {
	return r.ready.Add(time.Duration(math.Ceil(float64(r.estimate-r.done) / r.rate)))
}

// holdUntil notes when the GPUs of a run should be free.
func (e *Engine) holdUntil(r *run, end time.Time) {
	for _, s := range r.seats {
		if s != nil {
			e.calendar.SetUntil(s.Node, s.GPUs, end)
		}
	}
}

// reend puts a run whose end is another in its place.
func (e *Engine) reend(r *run) {
	heap.Fix(&e.ends, r.at)
	e.holdUntil(r, r.end)
}

// Next returns when time alone will change something.
func (e *Engine) Next() (at time.Time, any bool) {
	sooner := func(t time.Time) {
		if t.After(e.now) && (!any || t.Before(at)) {
			at, any = t, true
		}
	}
	if len(e.ends) > 0 && len(e.waiting) > 0 {
		sooner(e.ends[0].end)
	}
	sooner(e.windowsTurn)
	e.warmWakeups(sooner)
	for _, w := range e.resting {
		sooner(w.NotBefore)
	}
	if e.wantsVictims() {
		for _, t := range e.tiers {
			if len(t.protected) > 0 {
				sooner(t.protected[0].protectedUntil())
			}
		}
		if most := e.cfg.PlansPerMinute; most > 0 && len(e.plansAt) >= most {
			sooner(e.plansAt[len(e.plansAt)-most].Add(time.Minute))
		}
	}
	for _, t := range e.tiers {
		if t, will := e.creditAt(t); will {
			sooner(t)
		}
	}
	return at, any
}

// wantsVictims reports whether a gang waits for which others may be stopped, and
// none are.
func (e *Engine) wantsVictims() bool {
	if e.cfg.Policy.NoPreemption {
		return false
	}
	planned := make(map[*tier]int)
	for _, p := range e.plans {
		if w := e.waiting[p.owner]; w != nil && w.plan == p {
			planned[w.tier]++
		}
	}
	guaranteed := func(p *class) bool { return p.guaranteed > 0 }
	return slices.ContainsFunc(e.tiers, func(t *tier) bool {
		return t.gangs > planned[t] && (len(t.Preempts) > 0 || slices.ContainsFunc(t.classes, guaranteed))
	})
}

func (r *run) protectedUntil() time.Time { return r.began.Add(r.tier.Protected) }

// protect notes a run that nobody stops for another gang yet.
func (e *Engine) protect(r *run) {
	if !r.protectedUntil().After(e.now) {
		return
	}
	t := r.tier
	at, _ := slices.BinarySearchFunc(t.protected, r, func(o, r *run) int { return o.began.Compare(r.began) })
	t.protected = slices.Insert(t.protected, at, r)
}

// endProtection has those be victims whose time it is: that may help gangs for
// which there were none.
func (e *Engine) endProtection() {
	for _, t := range e.tiers {
		for len(t.protected) > 0 && !t.protected[0].protectedUntil().After(e.now) {
			t.protected = slices.Delete(t.protected, 0, 1)
			e.called++
		}
	}
}

// runQueue is a heap of runs by their expected end.
type runQueue []*run

func (q runQueue) Len() int { return len(q) }
func (q runQueue) Less(i, j int) bool {
	if !q[i].end.Equal(q[j].end) {
		return q[i].end.Before(q[j].end)
	}
	return q[i].seq < q[j].seq
}
func (q runQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].at, q[j].at = i, j
}
func (q *runQueue) Push(x any) {
	r := x.(*run)
	r.at = len(*q)
	*q = append(*q, r)
}
func (q *runQueue) Pop() any {
	old := *q
	r := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	r.at = -1
	return r
}
