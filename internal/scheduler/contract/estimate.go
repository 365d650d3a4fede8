package contract

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// DefaultEstimate is assumed for a gang with neither an estimate nor a max_run.
const DefaultEstimate = 10 * time.Minute

// MaxEstimate caps all estimates, so that a wrong clock or record cannot cause an overflow.
const MaxEstimate = 100 * 365 * 24 * time.Hour

// Remaining returns the gang's expected remaining run time, at its preferred size and speed 1.
func (g Gang) Remaining() time.Duration { return EstimateOf(g.Spec, g.Done) - g.Done }

// EstimateOf returns the expected total run time of a gang that has completed done.
func EstimateOf(s *gang.Spec, done time.Duration) time.Duration {
	estimate := StatedEstimate(s)
	if done > estimate {
		estimate = ExtendByAge(s, estimate, done)
	}
	return ExtendPast(estimate, done)
}

// StatedEstimate returns a gang's estimate, or else its max_run, or else the default.
func StatedEstimate(s *gang.Spec) time.Duration {
	return cmp.Or(s.ExpectedRun(), DefaultEstimate)
}

// UnestimatedRun returns the longest that a gang can run if its owner gave no estimate, and 0 otherwise.
func UnestimatedRun(s *gang.Spec) time.Duration {
	if s.Estimate > 0 && !s.LearnedEstimate {
		return 0
	}
	return cmp.Or(s.MaxRun, MaxEstimate)
}

// ExtendByAge extends the estimate of a gang that has run far beyond it. Run times are heavy-tailed, so such a gang
// is expected to run for at least twice its progress in total. The extension stops at the gang's max_run.
func ExtendByAge(s *gang.Spec, estimate, done time.Duration) time.Duration {
	if done < max(MaxWait, Extended(StatedEstimate(s))) {
		return estimate
	}
	return max(estimate, min(ExtendPast(estimate, 2*min(done, MaxEstimate)), cmp.Or(s.MaxRun, MaxEstimate)))
}

// Extended returns the estimate that replaces d after an overrun.
func Extended(d time.Duration) time.Duration { return d + max(d/2, time.Second) }

// ExtendPast extends an estimate until it exceeds done, the progress made.
func ExtendPast(estimate, done time.Duration) time.Duration {
	for estimate <= done && estimate < MaxEstimate {
		estimate = Extended(estimate)
	}
	return estimate
}
