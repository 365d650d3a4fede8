package preempt

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/stage/reserve"
	"github.com/gangd/gangd/internal/scheduler/stage/resize"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Begin plans a gang's start, and stops, shrinks or moves its victims.
func Begin(p *order.Pass, pending *state.Pending, o *place.Option, phase state.Phase) {
	e := p.Engine
	grace := protect.Grace(pending.Tier)
	end := e.TimeAt(o.Target.End)
	claim := protect.Claim{Engine: e, Gang: pending, GPUs: o.Target.Size.GPUs()}
	plan := &state.Plan{Owner: pending.ID, Phase: phase, Loan: reserve.LoanFor(p, pending, o.Target, phase), Target: o.Target, Holds: o.Holds, CreatedAt: e.Now, Tenant: pending.Tenant, AddedGPUs: o.Target.Size.GPUs()}
	for _, v := range o.Victims {
		plan.Victims = append(plan.Victims, v.Run)
		grace = max(grace, v.Grace)
		v.Displaced = displacementOf(e, v, end)
		if !takesTurn(&claim, v, o.Victims) {
			continue
		}
		if v.Tier == pending.Tier {
			v.Displaced.Lent = v.Place
		}
		// Within a tier, a gang that can be reclaimed needs no loan, because fair share ends its turn.
		if plan.Loan.Lender == "" && (v.Tier != pending.Tier || !protect.CanBeReclaimed(&e.Config, pending)) {
			plan.Loan = reserve.TurnFrom(e, v.ID, pending, end)
		}
	}
	plan.GraceEnd = e.Now.Add(grace)
	o.Target.End = reservation.After(o.Target.End, grace)
	pending.SetPlan(plan)
	p.Commit(plan, pending)
	e.Plans.RecordPreemption(e.Now)
	for _, v := range o.Victims {
		s := contract.Stop{Cause: contract.Preempted, Mode: v.Mode, For: pending.ID, Optional: v.Optional, OnLoan: v.Ground == protect.ByLoan, ByWindow: v.Ground == protect.ByWindow, By: plan.GraceEnd}
		if v.Next != nil {
			s.Cause = contract.Resized
			s.To = v.Next.Size.GPUs()
			if v.Ground == protect.ByMove {
				s.Cause = contract.Moved
			}
			resize.HoldFor(p, v.Run, v.Next, plan.GraceEnd)
		}
		v.Plan = plan
		e.Stop(v.Run, s)
	}
	holdsChanged := admit.UpdateQuotaHolds(e) // The victims can no longer free quota for other gangs.
	p.Repeat = holdsChanged || p.Repeat
	if !p.Repeat {
		e.ResetCalendar() // The existing reservations do not reflect that the victims now end sooner.
	}
}

// takesTurn reports whether a victim lends its GPUs to the gang, rather than giving up GPUs beyond its share. Within
// a tier, it lends them if its owner is left with fewer GPUs per weight than the gang's owner.
func takesTurn(c *protect.Claim, v *protect.Victim, all []*protect.Victim) bool {
	if v.Ground != protect.ByFairShare {
		return v.TakesTurn
	}
	gangOwner := c.Gang.Tenant.AccountAgainst(v.Tenant)
	victimOwner := v.Tenant.AccountAgainst(c.Gang.Tenant)
	s := entitlement.StandingIn(c.Engine, v.Tier, v.Spec.GPU)
	left := s.Held(victimOwner)
	for _, o := range all {
		if o.Tier == v.Tier && victimOwner.Includes(o.Tenant) {
			left -= o.GPUsLost()
		}
	}
	return v.Next == nil && float64(left)/victimOwner.Weight < float64(s.Held(gangOwner)+c.GPUs)/gangOwner.Weight
}

// ExplainPlan describes the wait code waiting_for_victims.
func ExplainPlan(p *state.Plan, now time.Time) string {
	switch {
	case p == nil: // The plan can be gone between an event and the decision that follows it.
		return "starts once its GPUs are released"
	case len(p.Victims) > 0 && now.After(p.GraceEnd):
		return "starts once its GPUs are released, which is overdue"
	case len(p.Victims) == 0:
		return fmt.Sprintf("resizing or moving; restarts within %s", state.TimeUntil(p.GraceEnd, now))
	}
	return fmt.Sprintf("starts within %s, once its GPUs are released", state.TimeUntil(p.GraceEnd, now))
}
