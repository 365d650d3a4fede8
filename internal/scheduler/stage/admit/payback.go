package admit

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/state"
)

// MaxPayback is the longest that recent arrivals in higher tiers can defer a gang's restart or growth.
const MaxPayback = time.Hour

// RecordPeak is called after a gang starts. In each tier that the gang preempts, it records how many GPUs the higher
// tiers now hold. The peak gets the time of the gang's arrival, because the waits for victims make the start times
// look more spread out than the demand was.
func RecordPeak(e *state.Engine, started *state.Pending) {
	gpusAbove := 0
	for _, t := range e.Tiers {
		if slices.Contains(started.Tier.Preempts, t.Name) {
			addPeak(t, state.Peak{At: started.Arrived, GPUs: gpusAbove})
		}
		gpusAbove += t.RunningGPUs
	}
}

func addPeak(t *state.Tier, p state.Peak) {
	if last := len(t.Peaks) - 1; last >= 0 && !p.At.Truncate(time.Minute).After(t.Peaks[last].At) {
		t.Peaks[last] = state.Peak{At: state.Later(p.At, t.Peaks[last].At), GPUs: max(p.GPUs, t.Peaks[last].GPUs)}
		return
	}
	t.Peaks = slices.DeleteFunc(t.Peaks, func(old state.Peak) bool { return p.At.Sub(old.At) > 2*MaxPayback })
	t.Peaks = append(t.Peaks, p)
}

// ContestedUntil returns the time until which a tier should not get gpus more GPUs, because higher tiers would take
// them back too soon. That is the case if higher tiers needed those GPUs twice within the payback time, and last
// needed them less than the payback time ago. The result may be zero or in the past.
func ContestedUntil(e *state.Engine, t *state.Tier, gpus int, payback time.Duration) time.Time {
	available := e.Capacity() - t.RunningGPUs - gpus
	payback = min(payback, MaxPayback)
	var last time.Time
	for _, p := range slices.Backward(t.Peaks) {
		switch {
		case cmp.Or(last, e.Now).Sub(p.At) >= payback:
			return time.Time{}
		case p.GPUs <= available:
		case last.IsZero():
			last = p.At
		default:
			return last.Add(payback)
		}
	}
	return time.Time{}
}
