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
func Slice(pending *state.Pending) time.Duration {
	restart := pending.Shape.Load
	if c := pending.Spec.Checkpoint; c != nil {
		restart = max(restart, c.Restore) + min(c.Cost, pending.Tier.Grace)
	}
	return min(max(minSlice, sliceRestarts*restart), contract.MaxWait)
}

// GainsByOvertaking reports whether a gang would make progress by going ahead of the higher tiers. A gang beyond its
// tier's min_share is protected for only one slice, so it must be able to end or save in that time.
func (rules Rules) GainsByOvertaking(pending *state.Pending) bool {
	if float64(contract.FewestGPUs(pending.Spec)) <= rules.Shortfall(pending.Tier) || rules.Engine.Config.Policy.Checkpoints(pending.Spec) {
		return true
	}
	return pending.MayTry() || max(pending.Estimate-pending.Done, contract.UnestimatedRun(pending.Spec)) <= contract.MaxWait
}

// paidSlice returns the run time that a start on credit pays for: a slice if the gang can checkpoint, and otherwise
// its remaining estimate.
func (rules Rules) paidSlice(pending *state.Pending) time.Duration {
	work := pending.Estimate - pending.Done
	if rules.Engine.Config.Policy.Checkpoints(pending.Spec) {
		return min(work, Slice(pending))
	}
	return work
}

// GrantSlice returns how long a gang is protected from higher tiers if it starts with the given GPUs in a phase. It
// returns 0 if the gang gets no slice. For a start under the flood limit, it may also set back the tier's BlockedFor.
func (rules Rules) GrantSlice(pending *state.Pending, gpus int, phase state.Phase) time.Duration {
	switch t := pending.Tier; {
	case phase == state.ByFlood:
		if float64(t.RunningGPUs+gpus) > floodShare*float64(rules.Engine.Capacity()) {
			// Restart the flood timer at the end of this slice, so that the higher tiers get the GPUs back.
			t.BlockedFor = -Slice(pending)
		}
		return max(Slice(pending), rules.paidSlice(pending))
	case phase != state.ByMinShare:
	case float64(gpus) <= rules.Shortfall(t):
		return Slice(pending)
	case t.Credit >= rules.CreditCost(pending):
		return max(Slice(pending), rules.paidSlice(pending))
	}
	return 0
}
