package entitlement

import (
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// holdings is the GPUs that an account will hold in each tier once the ordered stops complete. It is indexed by
// Tier.Index. Pinned counts the GPUs of runs that are not preemptible.
type holdings []struct {
	GPUs, Pinned, surcharge int
}

var holdingsMemo = state.NewMemoMap[*fairshare.Account, holdings](state.UntilAllocation)

// HoldingsOf returns the GPUs that an account holds in each tier.
func HoldingsOf(e *state.Engine, a *fairshare.Account) holdings {
	return holdingsMemo.Get(e, a, func() holdings { return countHoldings(e, a) })
}

func countHoldings(e *state.Engine, a *fairshare.Account) holdings {
	out := make(holdings, len(e.Tiers))
	for r := range e.Runs.Of(a) {
		h := &out[r.Tier.Index]
		gpus := r.Size.GPUs()
		if r.Stop != nil {
			gpus = min(gpus, r.Stop.To)
		}
		h.GPUs += gpus
		h.Pinned += gpus * btoi(r.Spec.Pinned)
		h.surcharge += r.Surcharge() * btoi(gpus > 0)
	}
	return out
}

// GPUsDownTo counts the GPUs in t and higher tiers, plus the non-preemptible GPUs in lower tiers. If t is nil, it
// counts all GPUs.
func (h holdings) GPUsDownTo(t *state.Tier) (gpus int) {
	for tierIndex, held := range h {
		if t == nil || tierIndex <= t.Index {
			gpus += held.GPUs
		} else {
			gpus += held.Pinned
		}
	}
	return gpus
}

// Surcharge returns the extra GPUs that the account is charged for CPU and memory, in all tiers.
func (h holdings) Surcharge() (gpus int) {
	for _, held := range h {
		gpus += held.surcharge
	}
	return gpus
}

var surchargeMemo = state.NewMemoMap[*shape.Shape, int](state.UntilEvent)

// SurchargeOf returns the extra GPUs that a pending gang would be charged for CPU and memory, on the first node that
// could run it.
func SurchargeOf(e *state.Engine, pending *state.Pending) int {
	size := &pending.Sizes[0]
	if size.Need == (gang.Need{}) {
		return 0
	}
	return surchargeMemo.Get(e, pending.Shape, func() int {
		for _, n := range e.Cluster.Nodes() {
			if gpumodel.Matches(size.GPU, n.Model) && len(n.GPUs) >= size.PerNode && size.Accepts(n, cluster.Total) {
				return size.Members * state.Surcharge(n, size.PerNode, size.Need)
			}
		}
		return 0
	})
}
