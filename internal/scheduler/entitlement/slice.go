package entitlement

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/state"
)

const (
	// A slice, the protected run time of a gang that goes ahead of higher tiers, lasts sliceRestarts times the gang's
	// restart cost. It lasts at least minSlice.
	minSlice      = 3 * time.Minute
	sliceRestarts = 4
)

// Slice returns how long a gang that goes ahead of higher tiers is protected from them.
func Slice(w *state.Pending) time.Duration {
	restart := w.Shape.Load
	if c := w.Spec.Checkpoint; c != nil {
		restart = max(restart, c.Restore) + min(c.Cost, w.Tier.Grace)
	}
	return min(max(minSlice, sliceRestarts*restart), contract.MaxWait)
}

// GainsByOvertaking reports whether a gang would make progress by going ahead of the higher tiers. A gang beyond its
// tier's min_share is protected for only one slice, so it must be able to end or save in that time.
func (en Rules) GainsByPassing(w *state.Pending) bool {
	return float64(contract.Smallest(w.Spec)) <= en.Shortfall(w.Tier) ||
		en.Engine.Config.Policy.Checkpoints(w.Spec) || w.Estimate-w.Done <= contract.MaxWait
}

// paidSlice returns the run time that a start on credit pays for: a slice if the gang can checkpoint, and otherwise
// its remaining estimate.
func (en Rules) paidSlice(w *state.Pending) time.Duration {
	work := w.Estimate - w.Done
	if en.Engine.Config.Policy.Checkpoints(w.Spec) {
		return min(work, Slice(w))
	}
	return work
}

// GrantSlice returns how long a gang is protected from higher tiers if it starts with the given GPUs in a phase. It
// returns 0 if the gang gets no slice. For a start under the flood limit, it may also set back the tier's BlockedFor.
func (en Rules) Grant(w *state.Pending, gpus int, ph state.Phase) time.Duration {
	switch t := w.Tier; {
	case ph == state.ByFlood:
		if float64(t.Running+gpus) > floodShare*float64(en.Engine.Capacity()) {
			t.BlockedFor = -Slice(w) // Restart the flood timer at the end of this slice, so that the higher tiers get the GPUs back.
		}
		return max(Slice(w), en.paidSlice(w))
	case ph != state.ByMinShare:
	case float64(gpus) <= en.Shortfall(t):
		return Slice(w)
	case t.Credit >= en.CreditCost(w):
		return max(Slice(w), en.paidSlice(w))
	}
	return 0
}
