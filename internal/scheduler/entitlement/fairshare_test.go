package entitlement

import (
	"math"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler/state"
)

func TestSampledPeriod_SeesAPeriodicLoadEvenly(t *testing.T) {
	const week = 7 * 24 * time.Hour
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, cycle := range []time.Duration{30 * time.Second, 90 * time.Second, 5 * time.Minute, time.Hour} {
		var busy time.Duration // the sampled time that falls in the first half of a cycle
		for e := (&state.Engine{Now: start}); e.Now.Sub(start) < week; {
			sampled := SampledPeriod(e)
			phase := e.Now.Sub(start) % cycle
			e.Now = e.Now.Add(5 * time.Second)
			if phase < cycle/2 {
				busy += SampledPeriod(e).Sub(sampled)
			}
		}
		if got := busy.Hours() / week.Hours(); math.Abs(got-0.5) > 0.02 {
			t.Errorf("a load with a cycle of %s seems busy for %.2f of the time, want 0.5", cycle, got)
		}
	}
}
