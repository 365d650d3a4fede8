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
		pending := e.state.Queue.ByID[p.Owner]
		r := e.state.Runs.ByID[p.Owner]
		switch {
		case !slices.Contains(e.state.Plans.All, p): // Cancelling an earlier plan has cancelled this one too.
		case pending == nil && (!p.Resizes || r == nil): // The plan's owner was cancelled.
			e.state.Plans.Remove(p, nil)
		case pending != nil && !canRestore(pending, p.Target):
			e.dropUntilUploaded(p, pending)
		case !e.planIsViable(p, pending, r):
			e.state.Counts.BrokenPlans++
			e.callOff(p)
		case pending == nil:
		case p.Vacated() && p.HasResources() && !admit.AwaitsQuota(p):
			e.state.Plans.Remove(p, pending)
			started := e.start(pending, p.Target, p.Phase, p.LoanAt(e.state.Now))
			started.Handover = e.state.Now.Sub(cmp.Or(p.CreatedAt, e.state.Now))
			protect.UpdateProtection(started)
		case pending.Plan == nil:
			pending.SetPlan(p)
		}
	}
}

// planIsViable reports whether a plan's owner can still start on the plan's GPUs. The owner is the pending gang if
// that is not nil, and otherwise the run r.
func (e *Engine) planIsViable(p *state.Plan, pending *state.Pending, r *state.Run) bool {
	size := p.Target.Size
	leaving := pending == nil || slices.ContainsFunc(p.Victims, func(v *state.Run) bool { return v.HeldSeats > 0 })
	if pending == nil {
		pending = r.AsRequeued(e.state.Now)
	} else if pending.Plan == nil { // The gang was requeued, so it may now avoid a failed node or have fewer sizes.
		size.Avoid = pending.Avoid
		size.Within = pending.Sizes[0].Within
		size.Request = e.state.Placer.RelaxAvoid(size.Request)
		if pending.Only > 0 && pending.Only != size.GPUs() || slices.ContainsFunc(p.Holds, func(h reservation.Hold) bool {
			return slices.Contains(size.Avoid, h.Timeline.Node.ID) || !size.Within.Has(h.Timeline.Node)
		}) {
			return false
		}
	}
	for _, h := range p.Holds {
		if e.state.Calendar.Timeline(h.Timeline.Node) != h.Timeline || !h.Timeline.Node.Usable().Has(h.GPUs) {
			return false
		}
	}
	if !leaving && isOverridden(e.state, p) {
		return false
	}
	t := pending.Timing(e.state.Now)
	end := e.state.Now.Add(t.Startup(false) + t.RunTime(size, p.Target.GPU)).UnixNano()
	run := reservation.Span{From: cmp.Or(p.CreatedAt, e.state.Now).UnixNano(), Until: end}
	return reservation.Satisfies(p.Target.Size.Request, p.Holds, p.Target.GPU) && !reservation.HitsWindow(p.Holds, protect.AccessOf(e.state, pending), run) &&
		(leaving || p.HasResources() || !p.Vacated())
}

// callOff cancels a plan, and lets the victims that are still saving continue to run.
func (e *Engine) callOff(p *state.Plan) {
	pending := e.state.Queue.ByID[p.Owner]
	for _, v := range p.Victims {
		if v.Plan != p || e.state.Runs.ByID[v.ID] != v || v.Stop == nil || v.Stop.Mode != Graceful {
			continue
		}
		if pending != nil {
			// The victim has been paused since the plan was made.
			v.Ready = v.Ready.Add(e.state.Now.Sub(cmp.Or(p.CreatedAt, p.GraceEnd.Add(-protect.Grace(pending.Tier)))))
			protect.UpdateProtection(v)
		}
		e.resume(v)
	}
	e.state.Plans.Remove(p, pending)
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
func (e *Engine) start(pending *state.Pending, placed *placement.Result, phase state.Phase, l state.Loan) *state.Run {
	placed = &placement.Result{Members: e.state.InHomeOrder(pending, placed.Members), Size: placed.Size, GPU: placed.GPU}
	if pending.Spec.Sharing() > 1 { // From here on, members that share a node have separate seats.
		members := pending.Spec.SplitNodes(placed.Members)
		placed = &placement.Result{Members: members, Size: sizeOf(pending.Sizes, members), GPU: placed.GPU}
	}
	holds := e.state.Calendar.HoldsOf(placed.Members)
	r := state.NewRun(pending, placed.Members, placed.Size, placed.GPU)
	e.liftHomeRestriction(r, pending)
	r.Download = pending.Download(holds)
	r.Began = e.state.Now
	r.Ready = e.state.Now.Add(pending.Startup(holds, e.state.Now))
	r.Unconfirmed = true
	r.Slice = entitlement.Of(e.state).GrantSlice(pending, placed.Size.GPUs(), phase)
	r.End = r.ExpectedEnd()
	e.preloader.Restart()
	e.preloader.RecordDemand(pending.Shape, &placed.Size, len(holds), 0)
	lane := pending.Shape.Lane
	warm := 0
	rankings := e.preloader.Rankings(pending.Shape.Lane, holds)
	if pending.Spec.ReuseScope() == gang.ReuseNever && e.state.Models.PricesLoads() {
		lane = "" // The gang's lanes close when it ends, so they do not stay warm.
	}
	for i, h := range holds {
		n := h.Timeline.Node
		warm += btoi(pending.Spec.Model != "" && n.Warm(pending.Shape.Lane, h.GPUs))
		if rankings == nil {
			n.SetWarm(lane, h.GPUs, e.state.Now.UnixNano())
		} else {
			preload.Activate(e.state, n, h.GPUs, lane, rankings[i])
		}
		e.state.Runs.Occupy(Seat{ID: pending.ID, Attempt: pending.Attempt, Member: i}, r, preemption.Holding{Node: n, GPUs: h.GPUs, Need: pending.Spec.MemberNeed}, r.End)
	}
	r.Cold = warm < len(holds) && e.state.Models.PricesLoads() && pending.Shape.Load > e.state.Config.Opening
	protect.SetProtection(r)
	e.state.Runs.Add(r)
	reserve.PutOnLoan(e.state, r, l)
	admit.RecordPeak(e.state, pending)
	e.state.Queue.Remove(pending)
	e.state.Step.Started = append(e.state.Step.Started, r)
	e.state.Cache.Invalidate(state.UntilAllocation)
	e.state.Emit(Start{ID: pending.ID, Attempt: pending.Attempt, Placement: placed.Members, GPUs: placed.Size.GPUs(), Warm: warm, Done: pending.Done, Owed: phase == state.ByMinShare || entitlement.Of(e.state).IsEntitled(r), Rankings: rankings})
	return r
}

// inherit copies to a requeued gang what was learned from its last attempt, such as lost work and a longer estimate.
func (e *Engine) inherit(pending *state.Pending, last *state.Run) {
	pending.UploadTime = cmp.Or(pending.UploadTime, last.UploadTime)
	pending.Lost = protect.LostBy(last, pending.Gang, e.state.Now)
	if pending.Lost > 0 && !last.EstimateFromProgress { // The gang lost work, so its checkpoint understates how long it ran.
		pending.Estimate = max(last.Estimate, contract.EstimateOf(pending.Spec, last.CompletedRunTime(e.state.Now)))
		pending.SetShape(pending.Shape)
	}
	if last.Stop != nil && last.Stop.Cause == Preempted {
		pending.Displaced = last.Displaced
		// If the load time matters, the rules for warm lanes already account for the restart.
		pending.Displaced.Payback *= time.Duration(btoi(!pending.Shape.LoadMatters))
	}
}
