package reserve

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Once a loan has been overdue for maxMissed review periods, reservations no longer expect the GPUs back. A loan can
// stay overdue because a guarantee protects a group of runs, although it protects none of them individually.
const maxMissed = 3

// RenewLoans updates when reservations expect the GPUs on loan to be returned. It runs once in each review period.
func RenewLoans(e *state.Engine) {
	if !e.Step.NewPeriod {
		return
	}
	for _, r := range slices.Clone(e.Runs.ByEnd) {
		if r.Loan.Lender == "" {
			continue
		}
		if lender := lenderOf(e, r); lender == nil {
			r.Loan = state.Loan{}
		} else {
			r.Loan.Lender = lender.ID
			r.Loan.Missed += btoi(reservationIsDue(e, r))
			r.Loan.Until = expectedReturn(e, r, lender)
		}
		e.Runs.SetEnd(r, r.End)
	}
}

// reservationIsDue reports whether the start of a reservation on a run's GPUs has come.
func reservationIsDue(e *state.Engine, r *state.Run) bool {
	return slices.ContainsFunc(e.Calendar.All(), func(res *reservation.Reservation) bool {
		return res.Start <= e.Now.UnixNano() && res.Overlaps(r.Place)
	})
}

// lenderOf returns the gang that next needs a run's GPUs, or nil if the loan has ended. The original lender may have
// left the queue or been overtaken. Another gang that the run backfilled past then becomes the lender. If the run can
// save, so can any gang that overtook the lender.
func lenderOf(e *state.Engine, r *state.Run) *state.Pending {
	lender := e.Queue.ByID[r.Loan.Lender]
	if !r.Loan.Backfill || lender != nil && lender.Reservation == nil {
		return lender
	}
	next := lender
	saves := protect.SavesInTime(e, r)
	for _, res := range e.Calendar.All() {
		holder := e.Queue.Holder(res)
		if lender != nil && holder == lender {
			break
		}
		if !canLend(e, holder, r.Tier, saves) || !res.Overlaps(r.Place) || (lender == nil || !saves) && !protect.StartedOnReservation(r, holder) {
			continue
		}
		if next == nil || res.Start < next.Reservation.Start {
			next = holder
		}
	}
	return next
}

// expectedReturn returns when a lender should take a run's GPUs back. That is once the run may be stopped, and the
// other runs and earlier reservations on the lender's reserved GPUs have ended. It returns the zero time if the
// lender does not need the GPUs or cannot take them.
func expectedReturn(e *state.Engine, r *state.Run, lender *state.Pending) time.Time {
	c := protect.Claim{Engine: e, Gang: lender, GPUs: contract.FewestGPUs(lender.Spec), MaxGround: protect.ByLoan}
	if r.Loan.Missed >= maxMissed || lender.Reservation == nil || !lender.Reservation.Overlaps(r.Place) || c.MayStop(r).Ground == protect.NoGround {
		return time.Time{}
	}
	at := state.Later(protect.YieldsAt(r, &e.Config, e.Now), e.PeriodStart().Add(e.Config.ReviewPeriod()))
	for other := range e.Runs.On(lender.Reservation.Holds) {
		if other.Loan.Lender == "" {
			at = state.Later(at, other.End)
		} else {
			at = state.Later(at, state.Earlier(other.End, protect.YieldsAt(other, &e.Config, e.Now)))
		}
	}
	for _, ahead := range e.Calendar.All() {
		if ahead == lender.Reservation {
			break
		}
		if ahead.Start <= lender.Reservation.Start && ahead.SharesGPUs(lender.Reservation) && !ahead.Overlaps(r.Place) {
			at = state.Later(at, e.TimeAt(ahead.Until))
		}
	}
	return at
}
