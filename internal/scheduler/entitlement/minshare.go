package entitlement

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Surplus returns how many of a tier's GPUs a preemptor of the given size may take without violating the tier's
// min_share. A preemptor that is wider than the share may take all of them. Otherwise the tier would block more GPUs
// than it is entitled to. The tier earns credit instead.
func (rules Rules) Surplus(t *state.Tier, gpus int) int {
	share := int(t.MinShare * float64(rules.Engine.Capacity()))
	if gpus > share || rules.Engine.Config.Policy.Arrival {
		return t.RunningGPUs
	}
	if t.RunningGPUs <= share {
		return 0
	}
	return t.RunningGPUs - releasingGPUs(rules.Engine, t) - share
}

var releasingMemo = state.NewMemoMap[*state.Tier, int](state.UntilAllocation)

// releasingGPUs counts the GPUs that preemptions in progress are taking from a tier.
func releasingGPUs(e *state.Engine, t *state.Tier) int {
	return releasingMemo.Get(e, t, func() (gpus int) {
		for _, p := range e.Plans.All {
			for _, v := range p.Victims {
				if v.Tier == t && v.Stop != nil {
					gpus += max(0, v.HeldGPUs()-v.Stop.To)
				}
			}
		}
		return gpus
	})
}

// Shortfall returns how many GPUs a tier lacks for its min_share. It is negative if the tier holds more.
func (rules Rules) Shortfall(t *state.Tier) float64 {
	return t.MinShare*float64(rules.Engine.Capacity()) - float64(t.RunningGPUs)
}

// CreditCost returns the credit that a gang's start requires, in GPU-seconds.
func (rules Rules) CreditCost(pending *state.Pending) float64 {
	return float64(pending.Spec.GPUs) * rules.paidSlice(pending).Seconds()
}

// AccrueCredit adds to a tier's credit for time spent below its min_share with a blocked gang, and subtracts for time
// spent above the share. Credit is capped at the whole cluster's GPU time for MaxWait, so that the tier cannot block
// the cluster for hours.
func (rules Rules) AccrueCredit(t *state.Tier, elapsed time.Duration) {
	if shortfall := rules.Shortfall(t); shortfall < 0 || t.Head.Queued() {
		limit := float64(rules.Engine.Capacity()) * contract.MaxWait.Seconds()
		t.Credit = max(0, min(t.Credit+shortfall*elapsed.Seconds(), limit))
	}
}
