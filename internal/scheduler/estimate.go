package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// stopOverdue is how much longer a run is expected to take once its stop is overdue.
const stopOverdue = time.Second

// nextEnd returns a future time at which the run should end, extending its estimate if necessary.
func (r *run) nextEnd(now time.Time) time.Time {
	if r.stop != nil {
		return now.Add(stopOverdue)
	}
	for !r.expectedEnd().After(now) {
		if r.estimate >= maxEstimate {
			return now.Add(tuning.defaultEstimate)
		}
		next := extended(r.estimate)
		if r.estimate < r.spec.MaxRun && r.rate <= 1 {
			next = min(next, r.spec.MaxRun)
		}
		r.estimate, r.paced = next, false
	}
	return r.expectedEnd()
}

// maxEstimate prevents overflow if a clock or a record is wrong.
const maxEstimate = 100 * 365 * 24 * time.Hour

// extended is an estimate after an overrun.
func extended(d time.Duration) time.Duration { return d + max(d/2, time.Second) }

// outlasting extends an estimate until it exceeds the progress made.
func outlasting(estimate, done time.Duration) time.Duration {
	for estimate <= done && estimate < maxEstimate {
		estimate = extended(estimate)
	}
	return estimate
}

// extendOverruns moves the expected ends that have passed.
func (e *Engine) extendOverruns() {
	for len(e.runs.byEnd) > 0 && !e.runs.byEnd[0].end.After(e.now) {
		e.step.noteOverrun(e.runs.byEnd[0])
		e.runs.reestimate(e.runs.byEnd[0], e.now)
	}
}

// estimateOf is the expected run time of a gang with some progress.
func estimateOf(s *gang.Spec, done time.Duration) time.Duration {
	estimate := statedEstimate(s)
	if done > estimate {
		estimate = byAge(s, estimate, done)
	}
	return outlasting(estimate, done)
}

// Remaining is the run time that the engine would expect of the gang, at its preferred size and speed 1.
func (g Gang) Remaining() time.Duration { return estimateOf(g.Spec, g.Done) - g.Done }

func statedEstimate(s *gang.Spec) time.Duration {
	return cmp.Or(s.Estimate, s.MaxRun, tuning.defaultEstimate)
}

// byAge extends the estimate of a gang that has long outlasted it. Run times are heavy-tailed, so such a
// gang is expected to run at least as long again, as far as its max_run allows.
func byAge(s *gang.Spec, estimate, done time.Duration) time.Duration {
	if done < max(tuning.maxWait, extended(statedEstimate(s))) {
		return estimate
	}
	return max(estimate, min(outlasting(estimate, 2*min(done, maxEstimate)), cmp.Or(s.MaxRun, maxEstimate)))
}

// guessed reports whether nothing but its age says when a run will end.
func (r *run) guessed(now time.Time) bool {
	return !r.paced && r.stop == nil && (r.spec.Estimate == 0 && r.spec.MaxRun == 0 || r.overran(now))
}

func (r *run) overran(now time.Time) bool { return r.progress(now) > statedEstimate(r.spec) }

// extendGuesses applies byAge to the runs, once in each review period.
func (e *Engine) extendGuesses() {
	if !e.step.newPeriod {
		return
	}
	for _, r := range slices.Clone(e.runs.byEnd) {
		if estimate := byAge(r.spec, r.estimate, r.progress(e.periodStart())); r.guessed(e.now) && estimate > r.estimate {
			r.estimate = estimate
			e.runs.reestimate(r, e.now)
			e.step.noteOverrun(r)
		}
	}
}
