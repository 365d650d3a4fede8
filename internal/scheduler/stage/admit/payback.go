package admit

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/state"
)

// MaxPayback limits how long recent arrivals defer a restart or a growth.
const MaxPayback = time.Hour

// RecordPeak records the higher tiers' usage after a gang starts, in each tier that the gang preempts. The peak is
// dated at the gang's arrival, because waiting for victims spreads starts out.
func RecordPeak(e *state.Engine, started *state.Pending) {
	above := 0
	for _, t := range e.Tiers {
		if slices.Contains(started.Tier.Preempts, t.Name) {
			addPeak(t, state.Peak{At: started.Arrived, GPUs: above})
		}
		above += t.Running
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

// ContestedUntil returns until when giving a tier gpus more GPUs would not pay off. That is the case if higher tiers
// needed those GPUs twice within the payback time, most recently less than the payback time ago. The result may be
// zero or in the past.
func ContestedUntil(e *state.Engine, t *state.Tier, gpus int, payback time.Duration) time.Time {
	available := e.Capacity() - t.Running - gpus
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
