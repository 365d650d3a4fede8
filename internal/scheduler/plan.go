package scheduler

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// plan holds GPUs for a gang until its victims, or its own old size, have released them.
type plan struct {
	owner gang.ID
	// resizes is set if the owner is running, and will continue at another size or on other GPUs.
	resizes  bool
	phase    phase // of the turn in which it was made
	loan     loan  // under which the owner starts
	target   *placement.Result
	holds    []reservation.Hold
	victims  []*run
	made, by time.Time // the start and the end of the grace period
	// more is the number of GPUs that the tenant will gain.
	tenant *fairshare.Account
	more   int
}

// hasResources reports whether the nodes have the CPU and memory for the owner.
func (p *plan) hasResources() bool {
	return !slices.ContainsFunc(p.holds, func(h reservation.Hold) bool { return !h.Timeline.Node.Fits(cluster.Free, p.target.Size.Need) })
}

// vacated reports whether all its GPUs are free.
func (p *plan) vacated() bool {
	return !slices.ContainsFunc(p.holds, func(h reservation.Hold) bool { return !h.Timeline.Node.Free().Has(h.GPUs) })
}

// reservation keeps all other gangs off the plan's GPUs. w is nil while the owner is running.
func (p *plan) reservation(w *pending) *reservation.Reservation {
	return &reservation.Reservation{Owner: p.owner, Resizing: w == nil, Need: p.target.Size.Need, From: math.MinInt64, Until: p.target.End, Holds: p.holds}
}

// planTable holds the plans in progress.
type planTable struct {
	all []*plan
	// preemptions are the times at which preemptions were planned in the last minute.
	preemptions []time.Time
}

// add counts a plan's GPUs against its tenant's quota until it is removed.
func (t *planTable) add(p *plan) {
	p.tenant.AddPlanned(p.more)
	t.all = append(t.all, p)
}

// remove drops a plan. w is its pending owner, or nil.
func (t *planTable) remove(p *plan, w *pending) {
	if at := slices.Index(t.all, p); at >= 0 {
		p.tenant.AddPlanned(-p.more)
		t.all = slices.Delete(t.all, at, at+1)
	}
	if w != nil && w.plan == p {
		w.setPlan(nil)
	}
	for _, v := range p.victims {
		if v.plan == p {
			v.plan = nil
		}
	}
}

func (t *planTable) notePreemption(now time.Time) {
	t.preemptions = append(slices.DeleteFunc(t.preemptions, func(at time.Time) bool { return now.Sub(at) >= time.Minute }), now)
}

// nextPreemption returns when a rate limit allows another preemption.
func (t *planTable) nextPreemption(perMinute int) time.Time {
	if perMinute == 0 || len(t.preemptions) < perMinute {
		return time.Time{}
	}
	return t.preemptions[len(t.preemptions)-perMinute].Add(time.Minute)
}

func (w *pending) setPlan(p *plan) {
	w.plan = p
	w.flag()
}

// completePlans starts the gangs whose GPUs are free, and calls off the plans that cannot succeed.
func (e *Engine) completePlans() {
	for _, p := range slices.Clone(e.plans.all) {
		w, r := e.queue.byID[p.owner], e.runs.byID[p.owner]
		switch {
		case !slices.Contains(e.plans.all, p): // it was called off with another
		case w == nil && (!p.resizes || r == nil): // its owner was cancelled
			e.plans.remove(p, nil)
		case !e.viable(p, w, r):
			e.Counts.BrokenPlans++
			e.callOff(p)
		case w == nil:
		case p.vacated() && p.hasResources() && !p.awaitsQuota():
			e.plans.remove(p, w)
			e.start(w, p.target, p.phase, p.loan)
		case w.plan == nil:
			w.setPlan(p)
		}
	}
}

// viable reports whether a plan's owner can still start on its GPUs. The owner is the
// pending gang w if there is one, and otherwise the run r.
func (e *Engine) viable(p *plan, w *pending, r *run) bool {
	z, leaving := p.target.Size, w == nil || slices.ContainsFunc(p.victims, func(v *run) bool { return v.held > 0 })
	if w == nil {
		w = r.requeued(e.now)
	} else if w.plan == nil { // it was requeued, perhaps after a failure or with fewer sizes
		z.Avoid, z.Within = w.Avoid, w.sizes[0].Within
		z.Request = e.placer.Relax(z.Request)
		if w.Only > 0 && w.Only != z.GPUs() || slices.ContainsFunc(p.holds, func(h reservation.Hold) bool {
			return slices.Contains(z.Avoid, h.Timeline.Node.ID) || !z.Within.Has(h.Timeline.Node)
		}) {
			return false
		}
	}
	for _, h := range p.holds {
		if e.calendar.Timeline(h.Timeline.Node) != h.Timeline || !h.Timeline.Node.Usable().Has(h.GPUs) {
			return false
		}
	}
	t := w.timing(e.now)
	end := e.now.Add(t.Startup(false) + t.RunTime(z, p.target.GPU)).UnixNano()
	return reservation.Satisfies(p.target.Size.Request, p.holds, p.target.GPU) && !reservation.HitsWindow(p.holds, end) &&
		(leaving || p.hasResources() || !p.vacated())
}

// callOff drops a plan, and lets the victims that are still saving continue.
func (e *Engine) callOff(p *plan) {
	w := e.queue.byID[p.owner]
	for _, v := range p.victims {
		if v.plan != p || e.runs.byID[v.id] != v || v.stop == nil || v.stop.Mode != Graceful {
			continue
		}
		if w != nil {
			v.ready = v.ready.Add(e.now.Sub(cmp.Or(p.made, p.by.Add(-w.tier.grace())))) // it has been paused since the plan was made
			v.reprotect()
		}
		e.resume(v)
	}
	e.plans.remove(p, w)
}

// resume withdraws a run's order to stop, and the plan for where it would have continued.
func (e *Engine) resume(r *run) {
	r.stop, e.step.evacuate = nil, true // a drain may have begun during the stop
	e.runs.reestimate(r, e.now)
	e.emit(CallOff{ID: r.id, Attempt: r.attempt})
	if at := slices.IndexFunc(e.plans.all, func(o *plan) bool { return o.resizes && o.owner == r.id }); at >= 0 {
		e.plans.remove(e.plans.all[at], e.queue.byID[r.id])
	}
}

// start gives a pending gang its GPUs.
func (e *Engine) start(w *pending, f *placement.Result, ph phase, l loan) *run {
	if w.Spec.Sharing() > 1 { // from here on, each member has a seat of its own
		members := w.Spec.SplitNodes(f.Members)
		f = &placement.Result{Members: members, Size: sizeOf(w.sizes, members), GPU: f.GPU}
	}
	holds := e.calendar.HoldsOf(f.Members)
	r := newRun(w, f.Members, f.Size, f.GPU)
	r.began, r.ready, r.unconfirmed = e.now, e.now.Add(w.startup(holds, e.now)), true
	r.slice = e.entitlements().grant(w, f.Size.GPUs(), ph)
	r.end = r.expectedEnd()
	e.preloader.restart()
	e.preloader.note(w.shape, &f.Size, len(holds), 0)
	lane, warm, rankings := w.shape.lane, 0, e.rankings(w.shape.lane, holds)
	if w.Spec.ReuseScope() == gang.ReuseNever && e.models.keepsWarm() {
		lane = "" // its lanes close when it ends
	}
	for i, h := range holds {
		n := h.Timeline.Node
		warm += btoi(w.Spec.Model != "" && n.Warm(w.shape.lane, h.GPUs))
		if rankings == nil {
			n.Heat(lane, h.GPUs, e.now.UnixNano())
		} else {
			e.activate(n, h.GPUs, lane, rankings[i])
		}
		e.runs.occupy(Seat{w.ID, w.Attempt, i}, r, preemption.Holding{Node: n, GPUs: h.GPUs, Need: w.Spec.MemberNeed}, r.end)
	}
	r.cold = warm < len(holds) && e.models.keepsWarm() && w.shape.load > e.cfg.Opening
	e.runs.add(r)
	e.putOnLoan(r, l)
	e.notePeak(r.tier)
	e.queue.remove(w)
	e.step.started = append(e.step.started, r)
	e.cache.allocationChanged()
	e.emit(Start{ID: w.ID, Attempt: w.Attempt, Placement: f.Members, GPUs: f.Size.GPUs(), Warm: warm, Done: w.Done, Owed: ph == byMinShare || e.entitlements().owed(r), Rankings: rankings})
	return r
}

// stop orders a run to stop.
func (e *Engine) stop(r *run, s Stop) {
	s.ID, s.Attempt = r.id, r.attempt
	r.stop = &s
	end := e.now.Add(time.Nanosecond)
	if s.Mode == Graceful && r.spec.Checkpoint != nil {
		end = end.Add(r.saveTime())
	}
	e.runs.setEnd(r, end)
	e.cache.allocationChanged()
	e.emit(s)
}
