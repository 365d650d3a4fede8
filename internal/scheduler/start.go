package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/preload"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/reserve"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// completePlans starts the gangs whose planned GPUs are free, and cancels the plans that cannot succeed.
func (e *Engine) completePlans() {
	for _, p := range slices.Clone(e.state.Plans.All) {
		w := e.state.Queue.ByID[p.Owner]
		r := e.state.Runs.ByID[p.Owner]
		switch {
		case !slices.Contains(e.state.Plans.All, p): // Cancelling an earlier plan has cancelled this one too.
		case w == nil && (!p.Resizes || r == nil): // The plan's owner was cancelled.
			e.state.Plans.Remove(p, nil)
		case w != nil && !canRestore(w, p.Target):
			e.dropUntilUploaded(p, w)
		case !e.viable(p, w, r):
			e.state.Counts.BrokenPlans++
			e.callOff(p)
		case w == nil:
		case p.Vacated() && p.HasResources() && !admit.AwaitsQuota(p):
			e.state.Plans.Remove(p, w)
			started := e.start(w, p.Target, p.Phase, p.LoanAt(e.state.Now))
			started.Handover = e.state.Now.Sub(cmp.Or(p.Made, e.state.Now))
			protect.Reprotect(started)
		case w.Plan == nil:
			w.SetPlan(p)
		}
	}
}

// planIsViable reports whether a plan's owner can still start on the plan's GPUs. The owner is the pending gang if
// that is not nil, and otherwise the run r.
func (e *Engine) viable(p *state.Plan, w *state.Pending, r *state.Run) bool {
	z := p.Target.Size
	leaving := w == nil || slices.ContainsFunc(p.Victims, func(v *state.Run) bool { return v.Held > 0 })
	if w == nil {
		w = r.Requeued(e.state.Now)
	} else if w.Plan == nil { // The gang was requeued, so it may now avoid a failed node or have fewer sizes.
		z.Avoid = w.Avoid
		z.Within = w.Sizes[0].Within
		z.Request = e.state.Placer.RelaxAvoid(z.Request)
		if w.Only > 0 && w.Only != z.GPUs() || slices.ContainsFunc(p.Holds, func(h reservation.Hold) bool {
			return slices.Contains(z.Avoid, h.Timeline.Node.ID) || !z.Within.Has(h.Timeline.Node)
		}) {
			return false
		}
	}
	for _, h := range p.Holds {
		if e.state.Calendar.Timeline(h.Timeline.Node) != h.Timeline || !h.Timeline.Node.Usable().Has(h.GPUs) {
			return false
		}
	}
	t := w.Timing(e.state.Now)
	end := e.state.Now.Add(t.Startup(false) + t.RunTime(z, p.Target.GPU)).UnixNano()
	return reservation.Satisfies(p.Target.Size.Request, p.Holds, p.Target.GPU) && !reservation.HitsWindow(p.Holds, end) &&
		(leaving || p.HasResources() || !p.Vacated())
}

// callOff cancels a plan, and lets the victims that are still saving continue to run.
func (e *Engine) callOff(p *state.Plan) {
	w := e.state.Queue.ByID[p.Owner]
	for _, v := range p.Victims {
		if v.Plan != p || e.state.Runs.ByID[v.ID] != v || v.Stop == nil || v.Stop.Mode != Graceful {
			continue
		}
		if w != nil {
			v.Ready = v.Ready.Add(e.state.Now.Sub(cmp.Or(p.Made, p.By.Add(-protect.Grace(w.Tier))))) // The victim has been paused since the plan was made.
			protect.Reprotect(v)
		}
		e.resume(v)
	}
	e.state.Plans.Remove(p, w)
}

// resume cancels a run's stop order, and any plan to resize or move it.
func (e *Engine) resume(r *state.Run) {
	r.Stop = nil
	e.state.Step.Evacuate = true // A drain may have begun while the run was stopping.
	e.state.Runs.Reestimate(r, e.state.Now)
	e.state.Emit(CallOff{ID: r.ID, Attempt: r.Attempt})
	if at := slices.IndexFunc(e.state.Plans.All, func(o *state.Plan) bool { return o.Resizes && o.Owner == r.ID }); at >= 0 {
		e.state.Plans.Remove(e.state.Plans.All[at], e.state.Queue.ByID[r.ID])
	}
}

// start allocates GPUs to a pending gang, emits the Start decision, and returns the new run.
func (e *Engine) start(w *state.Pending, f *placement.Result, ph state.Phase, l state.Loan) *state.Run {
	f = &placement.Result{Members: e.state.InHomeOrder(w, f.Members), Size: f.Size, GPU: f.GPU}
	if w.Spec.Sharing() > 1 { // From here on, members that share a node have separate seats.
		members := w.Spec.SplitNodes(f.Members)
		f = &placement.Result{Members: members, Size: sizeOf(w.Sizes, members), GPU: f.GPU}
	}
	holds := e.state.Calendar.HoldsOf(f.Members)
	r := state.NewRun(w, f.Members, f.Size, f.GPU)
	e.unpin(r, w)
	r.Download = w.Download(holds)
	r.Began = e.state.Now
	r.Ready = e.state.Now.Add(w.Startup(holds, e.state.Now))
	r.Unconfirmed = true
	r.Slice = entitlement.Of(e.state).Grant(w, f.Size.GPUs(), ph)
	r.End = r.ExpectedEnd()
	e.preloader.Restart()
	e.preloader.RecordDemand(w.Shape, &f.Size, len(holds), 0)
	lane := w.Shape.Lane
	warm := 0
	rankings := e.preloader.Rankings(w.Shape.Lane, holds)
	if w.Spec.ReuseScope() == gang.ReuseNever && e.state.Models.KeepsWarm() {
		lane = "" // The gang's lanes close when it ends, so they do not stay warm.
	}
	for i, h := range holds {
		n := h.Timeline.Node
		warm += btoi(w.Spec.Model != "" && n.Warm(w.Shape.Lane, h.GPUs))
		if rankings == nil {
			n.SetWarm(lane, h.GPUs, e.state.Now.UnixNano())
		} else {
			preload.Activate(e.state, n, h.GPUs, lane, rankings[i])
		}
		e.state.Runs.Occupy(Seat{ID: w.ID, Attempt: w.Attempt, Member: i}, r, preemption.Holding{Node: n, GPUs: h.GPUs, Need: w.Spec.MemberNeed}, r.End)
	}
	r.Cold = warm < len(holds) && e.state.Models.KeepsWarm() && w.Shape.Load > e.state.Config.Opening
	protect.Protect(r)
	e.state.Runs.Add(r)
	reserve.PutOnLoan(e.state, r, l)
	admit.RecordPeak(e.state, w)
	e.state.Queue.Remove(w)
	e.state.Step.Started = append(e.state.Step.Started, r)
	e.state.Cache.Invalidate(state.UntilAllocation)
	e.state.Emit(Start{ID: w.ID, Attempt: w.Attempt, Placement: f.Members, GPUs: f.Size.GPUs(), Warm: warm, Done: w.Done, Owed: ph == state.ByMinShare || entitlement.Of(e.state).Owed(r), Rankings: rankings})
	return r
}

// inherit copies to a requeued gang what was learned from its last attempt, such as lost work and a longer estimate.
func (e *Engine) inherit(w *state.Pending, last *state.Run) {
	w.UploadTime = cmp.Or(w.UploadTime, last.UploadTime)
	w.Lost = protect.LostBy(last, w.Gang, e.state.Now)
	if w.Lost > 0 && !last.Paced { // The gang lost work, so its checkpoint understates how long it ran.
		w.Estimate = max(last.Estimate, contract.EstimateOf(w.Spec, last.Progress(e.state.Now)))
		w.SetShape(w.Shape)
	}
	if last.Stop != nil && last.Stop.Cause == Preempted {
		w.Displaced = last.Displaced
		w.Displaced.Payback *= time.Duration(btoi(!w.Shape.LoadMatters)) // If the load time matters, the rules for warm lanes already account for the restart.
	}
}
