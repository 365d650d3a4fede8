package protect

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Owes reports whether a gang may call in a run's loan. Beside the lender, that is a gang whose reservation
// counts on the loan, if the run passed it too or loses nothing.
func Owes(e *state.Engine, r *state.Run, w *state.Pending) bool {
	switch {
	case r.Loan.Lender == "" || !e.Config.Reclaims():
		return false
	case r.Loan.Lender == w.ID:
		return true
	}
	expected := !r.Loan.Until.IsZero() && r.Loan.Until.Sub(e.Now) <= e.Config.ReviewPeriod()
	return expected && w.Reservation != nil && w.Reservation.Overlaps(r.Place) && (Passed(r, w) || SavesInTime(e, r))
}

// Passed reports whether a run started on a gang's reservation.
func Passed(r *state.Run, w *state.Pending) bool { return slices.Contains(r.Loan.Passed, w.ID) }

// SavesInTime reports whether a run on loan can be asked to save by the time that it must yield.
func SavesInTime(e *state.Engine, r *state.Run) bool {
	mature := MatureAt(r, &e.Config, e.Now)
	return !mature.IsZero() && !mature.After(state.Later(e.Now, r.Loan.Due))
}

// YieldsAt is when a run on loan may be stopped.
func YieldsAt(r *state.Run, c *contract.Config, now time.Time) time.Time {
	if mature := MatureAt(r, c, now); r.Loan.Backfill && !mature.IsZero() {
		return state.Earlier(mature, r.Loan.Due)
	}
	return r.Loan.Due
}

// callLoan is the verdict on a run that owes the gang its GPUs. One that can save gets the time for it, unless
// it is overdue and has already failed to.
func (c *Claim) callLoan(r *state.Run) Verdict {
	e := c.Engine
	v := Verdict{Ground: ByLoan, Optional: SavesInTime(e, r) && (r.UnsavedAfter == 0 || e.Now.Before(r.Loan.Due))}
	v.postpone(gang.ProtectedMinRun, YieldsAt(r, &e.Config, e.Now))
	return v
}
