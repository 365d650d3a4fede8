package entitlement

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Surplus is how many of a tier's GPUs its min_share leaves to a preemptor of so many GPUs. The share does
// not hold against a wider one, because the tier would then withhold more than that. It earns credit instead.
func (en Rules) Surplus(t *state.Tier, gpus int) int {
	share := int(t.MinShare * float64(en.Engine.Capacity()))
	if gpus > share || en.Engine.Config.Policy.Arrival {
		return t.Running
	}
	if t.Running <= share {
		return 0
	}
	return t.Running - releasing(en.Engine, t) - share
}

var releasingMemo = state.NewMemoMap[*state.Tier, int](state.UntilAllocation)

// releasing counts the GPUs that preemptions are taking from a tier.
func releasing(e *state.Engine, t *state.Tier) int {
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

// Shortfall is how many GPUs a tier holds below its min_share. It is negative above it.
func (en Rules) Shortfall(t *state.Tier) float64 {
	return t.MinShare*float64(en.Engine.Capacity()) - float64(t.Running)
}

// CreditCost is the credit that a start requires, in GPU-seconds.
func (en Rules) CreditCost(w *state.Pending) float64 {
	return float64(w.Spec.GPUs) * en.paidSlice(w).Seconds()
}

// AccrueCredit credits a tier for the time below its min_share with a blocked gang, and charges it for the time above.
// Credit is limited to one longest slice of the whole cluster, so that it cannot close the cluster for hours.
func (en Rules) AccrueCredit(t *state.Tier, elapsed time.Duration) {
	if shortfall := en.Shortfall(t); shortfall < 0 || t.Leader.Queued() {
		limit := float64(en.Engine.Capacity()) * contract.MaxWait.Seconds()
		t.Credit = max(0, min(t.Credit+shortfall*elapsed.Seconds(), limit))
	}
}
