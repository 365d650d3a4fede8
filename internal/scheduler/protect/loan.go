package protect

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// MayRecall reports whether a gang may take back the GPUs that a run holds on loan. No gang may unless Config.Reclaims
// is true. The lender then always may. Another gang may if its reservation depends on the loan, and the run either
// backfilled past that gang too or would lose no work.
func MayRecall(e *state.Engine, r *state.Run, pending *state.Pending) bool {
	switch {
	case r.Loan.Lender == "" || !e.Config.Reclaims():
		return false
	case r.Loan.Lender == pending.ID:
		return true
	}
	expected := !r.Loan.Until.IsZero() && r.Loan.Until.Sub(e.Now) <= e.Config.ReviewPeriod()
	return expected && pending.Reservation != nil && pending.Reservation.Overlaps(r.Place) && (StartedOnReservation(r, pending) || SavesInTime(e, r))
}

// StartedOnReservation reports whether a run started on GPUs that the pending gang had reserved.
func StartedOnReservation(r *state.Run, pending *state.Pending) bool {
	return slices.Contains(r.Loan.Passed, pending.ID)
}

// SavesInTime reports whether a run on loan can be expected to save on request by the time that it must yield.
func SavesInTime(e *state.Engine, r *state.Run) bool {
	minRunEnd := MinRunEnd(r, &e.Config, e.Now)
	return !minRunEnd.IsZero() && !minRunEnd.After(state.Later(e.Now, r.Loan.Due))
}

// YieldsAt returns when a run on loan may be stopped.
func YieldsAt(r *state.Run, c *contract.Config, now time.Time) time.Time {
	if minRunEnd := MinRunEnd(r, c, now); r.Loan.Backfill && !minRunEnd.IsZero() {
		return state.Earlier(minRunEnd, r.Loan.Due)
	}
	return r.Loan.Due
}

// recallLoan returns the verdict on a run whose loan the gang may recall. A run that can save gets the time to do so,
// unless it is overdue and has already failed to save.
func (c *Claim) recallLoan(r *state.Run) Verdict {
	e := c.Engine
	v := Verdict{Ground: ByLoan, Optional: SavesInTime(e, r) && (r.UnsavedAfter == 0 || e.Now.Before(r.Loan.Due))}
	v.postpone(ganginfo.ProtectedMinRun, YieldsAt(r, &e.Config, e.Now))
	return v
}
