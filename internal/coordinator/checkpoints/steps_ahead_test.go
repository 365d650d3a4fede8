package checkpoints

import (
	"testing"
	"time"
)

// A steady lane reports the first step that ends at least a second after its previous report.
func TestStepsAhead_SteadyLaneIsNeitherMissedNorLate(t *testing.T) {
	const latency = 100 * time.Millisecond
	for _, stepTime := range []time.Duration{7 * time.Millisecond, 50 * time.Millisecond, 400 * time.Millisecond, 990 * time.Millisecond} {
		nextReport := (time.Second + stepTime - 1) / stepTime * stepTime
		for since := time.Duration(0); since < nextReport; since += 13 * time.Millisecond {
			ends := time.Duration(stepsAhead(stepTime, since, time.Second)) * stepTime
			if ends <= since+latency || ends > since+orderLead+stepTime {
				t.Fatalf("steps of %s, %s after a report: the step to save ends in %s", stepTime, since, ends-since)
			}
		}
	}
}

// Otherwise a save that fits into the grace period would be abandoned.
func TestStillToRun_DoesNotGrowWithTheAgeOfTheReport(t *testing.T) {
	const stepTime = 50 * time.Millisecond
	for since := time.Duration(0); since < time.Second; since += 13 * time.Millisecond {
		steps := time.Duration(stepsAhead(stepTime, since, time.Second)) * stepTime
		if left := stillToRun(steps, since, time.Second); left < orderLead || left > orderLead+stepTime {
			t.Fatalf("%s after a report, the save is expected to begin in %s", since, left)
		}
	}
}
