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
		h := &out[r.Tier.Rank]
		gpus := r.Size.GPUs()
		if r.Stop != nil {
			gpus = min(gpus, r.Stop.To)
		}
		h.GPUs = h.GPUs + gpus
		h.Pinned = h.Pinned + gpus*btoi(r.Spec.Pinned)
		h.surcharge = h.surcharge + r.Surcharge()*btoi(gpus > 0)
	}
	return out
}

// GPUsDownTo counts the GPUs in t and higher tiers, plus the non-preemptible GPUs in lower tiers. If t is nil, it
// counts all GPUs.
func (h holdings) DownTo(t *state.Tier) (gpus int) {
	for rank, in := range h {
		if t == nil || rank <= t.Rank {
			gpus += in.GPUs
		} else {
			gpus += in.Pinned
		}
	}
	return gpus
}

// Surcharge returns the extra GPUs that the account is charged for CPU and memory, in all tiers.
func (h holdings) Surcharge() (gpus int) {
	for _, in := range h {
		gpus += in.surcharge
	}
	return gpus
}

var surchargeMemo = state.NewMemoMap[*shape.Shape, int](state.UntilEvent)

// SurchargeOf returns the extra GPUs that a pending gang would be charged for CPU and memory, on the first node that
// could run it.
func SurchargeOf(e *state.Engine, w *state.Pending) int {
	z := &w.Sizes[0]
	if z.Need == (gang.Need{}) {
		return 0
	}
	return surchargeMemo.Get(e, w.Shape, func() int {
		for _, n := range e.Cluster.Nodes() {
			if gpumodel.Matches(z.GPU, n.Model) && len(n.GPUs) >= z.PerNode && z.Accepts(n, cluster.Total) {
				return z.Members * state.Surcharge(n, z.PerNode, z.Need)
			}
		}
		return 0
	})
}
