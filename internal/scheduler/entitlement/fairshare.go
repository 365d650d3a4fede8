package entitlement

import (
	"math/bits"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// standing compares the accounts of a tier on certain GPU models. Contest holds the GPUs that each account will have
// once the current plans complete. FairGPUs holds each account's fair share of those GPUs.
type standing struct {
	fairshare.Contest
	FairGPUs map[*fairshare.Account]float64
}

type standingKey struct {
	tier *state.Tier
	gpu  string
}

var standingMemo = state.NewMemoMap[standingKey, standing](state.UntilAllocation)

// StandingIn returns the standing in a tier. gpu is the GPU model that the victim requires, or empty.
func StandingIn(e *state.Engine, t *state.Tier, gpu string) standing {
	return standingMemo.Get(e, standingKey{t, gpu}, func() standing { return measureStanding(e, t, gpu) })
}

// measureStanding computes a standing over the GPU models that match gpu or that the tier's pending gangs can use.
func measureStanding(e *state.Engine, t *state.Tier, gpu string) standing {
	contest := pendingRequests(e, t)
	wanted := wantedModels(e, t)
	counts := func(model string) bool { return gpumodel.Matches(gpu, model) || slices.Contains(wanted, model) }
	free := 0
	for _, model := range e.Cluster.Models() {
		free += e.Cluster.Root().GPUs(cluster.Free, model) * btoi(counts(model))
	}
	for _, r := range e.Runs.ByEnd {
		free -= r.Surcharge()
		charged := r.Size.GPUs() + r.Surcharge()
		switch {
		case r.Tier != t || !counts(r.GPU):
		case r.Stop == nil:
			contest.Add(r.Tenant, fairshare.Stake{Held: charged})
		default:
			contest.Add(r.Tenant, fairshare.Stake{Held: r.Stop.To, Requested: max(0, charged-r.Stop.To)})
		}
	}
	for _, p := range e.Plans.All {
		if pending := e.Queue.ByID[p.Owner]; pending != nil && pending.Tier == t {
			gpus := p.Target.Size.GPUs()
			contest.Add(pending.Tenant, fairshare.Stake{Held: gpus, Requested: -min(gpus, contest[pending.Tenant].Requested)})
		}
	}
	return standing{contest, contest.Shares(max(0, free))}
}

// pendingRequests returns a contest that holds the GPUs that a tier's pending gangs request.
func pendingRequests(e *state.Engine, t *state.Tier) fairshare.Contest {
	contest := make(fairshare.Contest)
	for _, c := range t.ShapeClasses {
		for _, q := range c.Subqueues {
			if pending := q.All()[0]; q.RequestedGPUs > 0 && !c.Shape.Warmup && !e.Unrunnable(c.Shape) && pending.Tenant.Excess(pending.FewestGPUs()) == 0 {
				charged := pending.Spec.GPUs + SurchargeOf(e, pending)
				contest.Add(q.Tenant, fairshare.Stake{Requested: q.RequestedGPUs / pending.Spec.GPUs * charged, Width: charged})
			}
		}
	}
	return contest
}

// wantedModels lists the GPU models that a tier's pending gangs can use.
func wantedModels(e *state.Engine, t *state.Tier) []string {
	return slices.DeleteFunc(slices.Clone(e.Cluster.Models()), func(model string) bool {
		return !slices.ContainsFunc(t.ShapeClasses, func(c *state.ShapeClass) bool {
			return c.RequestedGPUs > 0 && slices.Contains(e.UsableModels(c.Shape), model)
		})
	})
}

// SampledPeriod returns the start of the last review period whose sample of the fair-share debts has come due. Each
// period takes its sample at a different offset, because a fixed offset would always see the same phase of a periodic
// load. The offset advances by the golden ratio (Fibonacci hashing).
func SampledPeriod(e *state.Engine) time.Time {
	start := e.PeriodStart()
	period := e.Config.ReviewPeriod()
	if offset, _ := bits.Mul64(uint64(start.UnixNano()/int64(period))*0x9e3779b97f4a7c15, uint64(period)); e.Now.Sub(start) < time.Duration(offset) {
		return start.Add(-period)
	}
	return start
}

// SettleDebts updates the debts of each tier's tenants for the elapsed time. Only GPUs that the tier's pending gangs
// can use count.
func SettleDebts(e *state.Engine, elapsed time.Duration) {
	contests := make([]fairshare.Contest, len(e.Tiers))
	wanted := make([][]string, len(e.Tiers))
	free := e.Cluster.GPUs(cluster.Free)
	for _, t := range e.Tiers {
		contests[t.Index] = pendingRequests(e, t)
		wanted[t.Index] = wantedModels(e, t)
	}
	for _, r := range e.Runs.ByEnd {
		free -= r.Surcharge()
		if c := contests[r.Tier.Index]; len(c) > 0 && slices.Contains(wanted[r.Tier.Index], r.GPU) {
			charged := r.HeldGPUs() + r.Surcharge()
			c.Add(r.Tenant, fairshare.Stake{Held: charged, Width: charged})
		}
	}
	e.Ledger.Settle(elapsed, max(0, free), contests)
}
