package checkpoints

import (
	"testing"
	"time"
)

// Once a run has passed gang.SteadyAfter, its keeper reports only the first step that ends at least a second after
// the previous report.
func TestStepsAhead_ChoosesFirstStepAfterTheOrderArrives(t *testing.T) {
	const latency = 100 * time.Millisecond
	for _, stepTime := range []time.Duration{7 * time.Millisecond, 50 * time.Millisecond, 400 * time.Millisecond, 990 * time.Millisecond} {
		nextReport := (time.Second + stepTime - 1) / stepTime * stepTime
		for since := time.Duration(0); since < nextReport; since += 13 * time.Millisecond {
			ends := time.Duration(stepsAhead(stepTime, since, time.Second)) * stepTime
			if ends <= since+latency || ends > since+orderLead+stepTime {
				t.Fatalf("steps of %s, %s after a report: the step to save ends in %s, want the first step that ends after the order arrives", stepTime, since, ends-since)
			}
		}
	}
}

// If the estimate grew, a save that fits into the grace period would be abandoned.
func TestStillToRun_DoesNotGrowWithTheAgeOfTheReport(t *testing.T) {
	const stepTime = 50 * time.Millisecond
	for since := time.Duration(0); since < time.Second; since += 13 * time.Millisecond {
		steps := time.Duration(stepsAhead(stepTime, since, time.Second)) * stepTime
		if left := stillToRun(steps, since, time.Second); left < orderLead || left > orderLead+stepTime {
			t.Fatalf("%s after a report, the save is expected to begin in %s, want orderLead plus at most one step", since, left)
		}
	}
}
