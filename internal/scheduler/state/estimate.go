package state

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
)

// OverdueStopExtension is how much longer a run is expected to take once its stop is overdue.
const OverdueStopExtension = time.Second

// ExtendEndPast returns a future time at which the run should end, extending its estimate if necessary.
func (r *Run) ExtendEndPast(now time.Time) time.Time {
	if r.Stop != nil {
		return now.Add(OverdueStopExtension)
	}
	for !r.ExpectedEnd().After(now) {
		if r.Estimate >= contract.MaxEstimate {
			return now.Add(contract.DefaultEstimate)
		}
		next := contract.Extended(r.Estimate)
		if r.Estimate < r.Spec.MaxRun && r.Rate <= 1 {
			next = min(next, r.Spec.MaxRun)
		}
		r.Estimate = next
		r.EstimateFromProgress = false
	}
	return r.ExpectedEnd()
}

// ExtendOverruns postpones the expected ends that have passed.
func (e *Engine) ExtendOverruns() {
	for len(e.Runs.ByEnd) > 0 && !e.Runs.ByEnd[0].End.After(e.Now) {
		e.Step.RecordOverrun(e.Runs.ByEnd[0])
		e.Runs.Reestimate(e.Runs.ByEnd[0], e.Now)
	}
}

// EndIsGuessed reports whether a run's expected end is based only on its age, because it has no estimate or has overrun it.
func (r *Run) EndIsGuessed(now time.Time) bool {
	return !r.EstimateFromProgress && r.Stop == nil && (r.Spec.Estimate == 0 && r.Spec.MaxRun == 0 || r.Overran(now))
}

// Overran reports whether a run has exceeded its stated estimate.
func (r *Run) Overran(now time.Time) bool {
	return r.CompletedRunTime(now) > contract.StatedEstimate(r.Spec)
}

// ExtendGuessedEnds applies contract.ExtendByAge to the runs whose ends are guessed, once in each review period.
func (e *Engine) ExtendGuessedEnds() {
	if !e.Step.NewPeriod {
		return
	}
	for _, r := range slices.Clone(e.Runs.ByEnd) {
		if estimate := contract.ExtendByAge(r.Spec, r.Estimate, r.CompletedRunTime(e.PeriodStart())); r.EndIsGuessed(e.Now) && estimate > r.Estimate {
			r.Estimate = estimate
			e.Runs.Reestimate(r, e.Now)
			e.Step.RecordOverrun(r)
		}
	}
}
