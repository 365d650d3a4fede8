package reserve

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// withoutGuess changes a loan so that it does not rely on an estimate that the borrower's owner never gave. needed is
// when the lender expects its GPUs back. If the borrower might still run then, and mayTry is set, the loan becomes a
// trial run. Otherwise it is due only after the longest that the borrower can run.
func withoutGuess(e *state.Engine, borrower *state.Pending, l state.Loan, needed time.Time, mayTry bool) state.Loan {
	run := protect.AssumedRun(&e.Config, borrower)
	if run == 0 {
		return l
	}
	if mayTry && run > contract.MaxWait && e.Now.Add(run).After(needed) {
		l.Trial = true
		return l
	}
	startup := borrower.Timing(e.Now).Startup(false)
	l.Due = state.Later(l.Due, e.Now.Add(startup+run+contract.MaxWait))
	return l
}

// sliceTrial returns the loan of a gang that goes ahead of a higher tier's reservation for a slice, only because a
// guess says that it will end in that time. It returns the zero loan for other gangs. The higher tier's reservations
// are those of the last pass, because the current one has not reached that tier yet.
func sliceTrial(e *state.Engine, pending *state.Pending, placed *placement.Result, phase state.Phase) state.Loan {
	getsSlice := (phase == state.ByMinShare || phase == state.ByFlood) && float64(placed.Size.GPUs()) > entitlement.Of(e).Shortfall(pending.Tier)
	if !getsSlice || e.Config.Policy.Checkpoints(pending.Spec) || protect.AssumedRun(&e.Config, pending) <= contract.MaxWait {
		return state.Loan{}
	}
	for _, lender := range e.Queue.Reserved {
		if lender.Queued() && lender.Tier.Priority > pending.Tier.Priority && lender.Reservation != nil && lender.Reservation.Overlaps(placed.Members) {
			due := e.TimeAt(placed.End).Add(contract.MaxWait)
			return state.Loan{Lender: lender.ID, Passed: []gang.ID{lender.ID}, Due: due, Trial: true}
		}
	}
	return state.Loan{}
}

// EndTrials stops the runs that have outlasted their trial run, even if their lender cannot start yet. A later stop
// would lose more work. A run continues without a loan if it is no longer in any gang's way, or if no gang was
// waiting at the end of its trial.
func EndTrials(e *state.Engine) {
	for _, r := range pastTrial(e) {
		lender := lenderOf(e, r)
		if !e.Config.Reclaims() || !blocksLender(e, r, lender) || r.TimeRunning(e.Now) >= contract.MaxWait {
			r.Loan = state.Loan{}
			continue
		}
		halt := protect.HaltFor(r, lender.Tier, false, e.Now, e.Config.Policy)
		e.Stop(r, contract.Stop{Cause: contract.Preempted, Mode: halt.Mode, For: lender.ID, OnLoan: true, Trial: true, By: e.Now.Add(halt.Grace)})
	}
}

// pastTrial lists the runs whose trial is over, and that are not stopping.
func pastTrial(e *state.Engine) (runs []*state.Run) {
	// A run's expected end is at most the end of its trial, or an instant after a later progress report.
	if len(e.Runs.ByEnd) == 0 || e.Runs.ByEnd[0].End.After(e.Now.Add(time.Nanosecond)) {
		return nil
	}
	for _, r := range e.Runs.ByEnd {
		if r.Loan.Trial && r.Stop == nil && !r.TrialEnd().After(e.Now) {
			runs = append(runs, r)
		}
	}
	return runs
}

// blocksLender reports whether a run is still in the way of its lender, which may be nil.
func blocksLender(e *state.Engine, r *state.Run, lender *state.Pending) bool {
	if lender == nil || lender.Held || e.Unrunnable(lender.Shape) {
		return false
	}
	reservesElsewhere := protect.StartedOnReservation(r, lender) && lender.Reservation != nil && !lender.Reservation.Overlaps(r.Place)
	return !reservesElsewhere
}
