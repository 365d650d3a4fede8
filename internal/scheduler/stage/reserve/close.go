package reserve

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// dueAt returns a gang's new Promise.Due if its reserved start moves to at.
func dueAt(p state.Promise, at time.Time, s *state.Step) time.Time {
	switch {
	case p.Start.IsZero(), at.Before(p.Due):
		return at
	case at.After(p.Start) && (!s.Overran || s.BackfilledAt.Before(p.Since)):
		return p.Due.Add(at.Sub(p.Start))
	}
	return p.Due
}

// mustClose reports whether backfill on a gang's reserved GPUs must stop. The gang then starts once the longest
// current run on those GPUs ends.
//
// Backfill stops for a tier's first blocked gang once backfill has delayed it, and always for an organization's first
// blocked gang. It does not stop while the GPUs have an older run that the gang cannot preempt, because that run is
// then the obstacle.
func mustClose(e *state.Engine, pending *state.Pending, r *reservation.Reservation) bool {
	since := pending.OrgHeadSince
	late := pending.IsOrgHead()
	if !late {
		since = cmp.Or(pending.Promise.Since, e.Now)
		late = e.Now.Sub(dueAt(pending.Promise, state.StartOf(r, e.Now), &e.Step)) >= min(pending.Estimate-pending.Done, contract.DefaultEstimate)
	}
	c := protect.Claim{Engine: e, Gang: pending, GPUs: contract.FewestGPUs(pending.Spec), Guaranteed: pending.IsOrgHead()}
	for v := range e.Runs.On(r.Holds) {
		older := v.Began.Before(since) || v.Began.Equal(since) && !v.Backfilled && !c.Guaranteed
		if older && v.Stop == nil && (!c.Guaranteed || c.Judge(v, false).Ground == protect.NoGround) {
			return false
		}
		late = late || v.TimeRunning(e.Now) > contract.MaxWait && v.Overran(e.Now)
	}
	return late
}

// mayStayOpen reports whether backfill on a reservation may continue. It may if the start is distant, reclaiming is
// enabled, and all runs that backfilled there are preemptible. It may not for an organization's first blocked gang.
func mayStayOpen(e *state.Engine, pending *state.Pending, r *reservation.Reservation) bool {
	if state.StartOf(r, e.Now).Sub(e.Now) <= contract.MaxDrain || pending.IsOrgHead() || !e.Config.Reclaims() {
		return false
	}
	for v := range e.Runs.On(r.Holds) {
		if v.Backfilled && v.Spec.Pinned {
			return false
		}
	}
	return true
}
