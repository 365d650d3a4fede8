package place

import (
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// contention describes the demand for GPUs that cannot be met now.
type contention struct {
	capacity int
	// Backlog holds the GPUs that a tier and the tiers above it request beyond the free GPUs. It is indexed by Tier.Index.
	Backlog []int
}

var contentionMemo = state.NewMemo[*contention](state.UntilAllocation)

// CurrentContention returns the memoized contention. It must not be called after a change within a cluster trial.
func CurrentContention(e *state.Engine) *contention {
	c, stale := contentionMemo.Of(e)
	if stale {
		*c = measureContention(e)
	}
	return *c
}

func measureContention(e *state.Engine) *contention {
	c := &contention{capacity: e.Capacity(), Backlog: make([]int, len(e.Tiers))}
	excess := -e.Cluster.GPUs(cluster.Free)
	for _, t := range e.Tiers {
		demand := 0
		grants := fairshare.Grants{}
		for _, l := range t.TenantLines {
			demand += entitlement.RequestedWithinQuota(l, &grants)
		}
		for _, class := range t.ShapeClasses {
			if e.Unrunnable(class.Shape) {
				demand -= class.RequestedGPUs
			}
		}
		excess += max(0, demand)
		c.Backlog[t.Index] = max(0, excess)
	}
	return c
}

func (c *contention) contended() bool { return c.Backlog[len(c.Backlog)-1] > 0 }

// gpuTimePrice returns the price of wasted GPU time for a gang. It is zero while every gang fits. It rises with the
// backlog of other gangs in the gang's tier and higher tiers, because waste delays all of them.
func (c *contention) gpuTimePrice(pending *state.Pending) float64 {
	if !c.contended() {
		return 0
	}
	backlog := float64(max(0, c.Backlog[pending.Tier.Index]-pending.Spec.GPUs)) / float64(max(1, c.capacity))
	return min(BaseGPUTimePrice+gpuTimePricePerBacklog*backlog, maxGPUTimePrice)
}
