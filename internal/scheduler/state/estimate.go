package state

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
)

// OverdueStopExtension is how much longer a stopping run is expected to take, once its expected end has passed.
const OverdueStopExtension = time.Second

// ExtendEndPast returns an expected end after now, and extends the run's estimate as far as needed. A stopping run
// keeps its estimate, and is expected to end after OverdueStopExtension. A trial run is expected to end by TrialEnd.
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
	if r.Loan.Trial {
		return Earlier(r.ExpectedEnd(), Later(r.TrialEnd(), now.Add(time.Nanosecond)))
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

// EndIsGuessed reports whether a run's expected end is based only on the run's age. That is the case if the
// gang's specification has neither an estimate nor a max_run, or if the run has exceeded the stated estimate.
func (r *Run) EndIsGuessed(now time.Time) bool {
	if r.EstimateFromProgress || r.Stop != nil {
		return false
	}
	return r.Spec.ExpectedRun() == 0 || r.Overran(now)
}

// Overran reports whether a run has exceeded its stated estimate.
func (r *Run) Overran(now time.Time) bool {
	return r.CompletedRunTime(now) > contract.StatedEstimate(r.Spec)
}

// ExtendGuessedEnds postpones the guessed ends of long runs, which are expected to last at least twice as long as they
// have run (see contract.ExtendByAge). It acts only in the first decision of each Config.ReviewPeriod.
func (e *Engine) ExtendGuessedEnds() {
	if !e.Step.NewPeriod {
		return
	}
	for _, r := range slices.Clone(e.Runs.ByEnd) {
		estimate := contract.ExtendByAge(r.Spec, r.Estimate, r.CompletedRunTime(e.PeriodStart()))
		if r.EndIsGuessed(e.Now) && estimate > r.Estimate {
			r.Estimate = estimate
			e.Runs.Reestimate(r, e.Now)
			e.Step.RecordOverrun(r)
		}
	}
}

// LongestTried is the longest expected run time with which a gang gets a trial run. It leaves a margin below
// contract.TrialRun, because a learned estimate is only a median.
const LongestTried = 10 * time.Minute

// MayTry reports whether a gang is expected to end within a trial run, at any of its sizes and speeds. A gang that has
// outlasted one trial run gets no other, and neither does a gang that could not be stopped.
func (p *Pending) MayTry() bool {
	if p.Spec.Pinned {
		return false
	}
	run := max(p.Estimate-p.Done, p.Lost)
	if !p.Spec.LearnedEstimate {
		return run <= LongestTried // The default estimate does not depend on the GPUs.
	}
	slower := 0.0
	for i := range p.Sizes {
		slower = max(slower, p.Sizes[i].Slower)
	}
	speed := 1.0
	for _, s := range p.Shape.Speed {
		speed = min(speed, s)
	}
	return float64(run)*slower/speed <= float64(LongestTried)
}
