package state

import (
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// Plan holds GPUs for a gang until its victims, or its own previous attempt, have released them.
type Plan struct {
	Owner gang.ID
	// Resizes is set if the owner is running, and will continue at another size or on other GPUs.
	Resizes             bool
	Phase               Phase // the rule under which the owner was evaluated
	Loan                Loan  // the loan under which the owner will start
	Target              *placement.Result
	Holds               []reservation.Hold
	Victims             []*Run
	CreatedAt, GraceEnd time.Time // the start and the end of the grace period
	// Tenant is the owner's account, and AddedGPUs is the number of GPUs that the account will gain.
	Tenant    *fairshare.Account
	AddedGPUs int
}

// LoanAt returns the loan under which the owner starts at now. The time that the victims took to save does not count
// against the loan.
func (p *Plan) LoanAt(now time.Time) Loan {
	l := p.Loan
	if l.Lender != "" && !p.CreatedAt.IsZero() {
		l.Due = l.Due.Add(now.Sub(p.CreatedAt))
	}
	return l
}

// HasResources reports whether the nodes have the CPU and memory for the owner.
func (p *Plan) HasResources() bool {
	return !slices.ContainsFunc(p.Holds, func(h reservation.Hold) bool { return !h.Timeline.Node.Fits(cluster.Free, p.Target.Size.Need) })
}

// Vacated reports whether all of the plan's GPUs are free.
func (p *Plan) Vacated() bool {
	return !slices.ContainsFunc(p.Holds, func(h reservation.Hold) bool { return !h.Timeline.Node.Free().Has(h.GPUs) })
}

// Reservation returns a reservation that keeps all other gangs, even backfill, off the plan's GPUs. pending is the
// plan's owner, or nil while the owner is running.
func (p *Plan) Reservation(pending *Pending) *reservation.Reservation {
	until := p.Target.End
	if back := p.Loan.Until; !p.Resizes && !back.IsZero() {
		until = min(until, back.UnixNano())
	}
	return &reservation.Reservation{Owner: p.Owner, Resizing: pending == nil, Need: p.Target.Size.Need, From: math.MinInt64, Until: until, Holds: p.Holds}
}

// PlanTable holds the plans in progress.
type PlanTable struct {
	All []*Plan
	// Preemptions are the times at which preemptions were planned in the last minute.
	Preemptions []time.Time
}

// Add counts a plan's GPUs against its tenant's quota until it is removed.
func (t *PlanTable) Add(p *Plan) {
	p.Tenant.AddPlanned(p.AddedGPUs)
	t.All = append(t.All, p)
}

// Remove drops a plan. pending is its pending owner, or nil.
func (t *PlanTable) Remove(p *Plan, pending *Pending) {
	if at := slices.Index(t.All, p); at >= 0 {
		p.Tenant.AddPlanned(-p.AddedGPUs)
		t.All = slices.Delete(t.All, at, at+1)
	}
	if pending != nil && pending.Plan == p {
		pending.SetPlan(nil)
	}
	for _, v := range p.Victims {
		if v.Plan == p {
			v.Plan = nil
		}
	}
}

// RecordPreemption counts a preemption against the rate limit.
func (t *PlanTable) RecordPreemption(now time.Time) {
	t.Preemptions = append(slices.DeleteFunc(t.Preemptions, func(at time.Time) bool { return now.Sub(at) >= time.Minute }), now)
}

// NextPreemption returns when a rate limit allows another preemption.
func (t *PlanTable) NextPreemption(perMinute int) time.Time {
	if perMinute == 0 || len(t.Preemptions) < perMinute {
		return time.Time{}
	}
	return t.Preemptions[len(t.Preemptions)-perMinute].Add(time.Minute)
}

// Stop orders a run to stop.
func (e *Engine) Stop(r *Run, s contract.Stop) {
	s.ID = r.ID
	s.Attempt = r.Attempt
	r.Stop = &s
	end := e.Now.Add(time.Nanosecond)
	if s.Mode == contract.Graceful && r.Spec.Checkpoint != nil {
		end = end.Add(r.SaveTime())
		if s.Cause.Evacuates() {
			end = end.Add(r.UploadTime)
		}
	}
	e.Runs.SetEnd(r, end)
	e.Cache.Invalidate(UntilAllocation)
	e.Emit(s)
}
