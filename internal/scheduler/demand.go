package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/state"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// maxDemandPerTier limits the pending gangs that Demand lists, however deep the queue is.
const maxDemandPerTier = 8192

// Demand is a read-only view for capacity planning. It is valid until the next event.
type Demand struct {
	Cluster *cluster.Cluster
	// Require is the topology level required of gangs that do not name one. It may be empty.
	Require string
	// Running is sorted by arrival.
	Running []GangDemand
	// Pending is sorted by tier, then arrival. It omits warm-ups, and gangs that more nodes would not help: held
	// gangs, gangs that name their nodes, gangs over a quota, and gangs that a tenant window keeps off every node.
	Pending []GangDemand
}

// GangDemand describes the resources that one gang needs.
type GangDemand struct {
	ID   gang.ID
	Spec *gang.Spec
	// GPUs is the size at which the gang runs or would start.
	GPUs int
	// Work is the estimated remaining run time at that size, on a GPU model with a relative speed of 1.
	Work time.Duration
	// Load is the time to start on cold GPUs.
	Load time.Duration
	// Speed maps a GPU model to the gang's relative speed on it. The default is 1.
	Speed      map[string]float64
	TargetWait time.Duration
	// Preempts is true if the gang's tier may preempt another tier.
	Preempts bool
	// Resizable is true if a pending gang may start at its other elastic sizes.
	Resizable bool
	// Start is when a pending gang's reservation begins, or zero.
	Start time.Time
	// Excluded describes the nodes that tenant windows keep a pending gang from.
	Excluded Exclusion
	// Placement and End are set for a running gang.
	Placement gang.Placement
	End       time.Time
}

// Demand describes the running and pending gangs as of now, which must not be before the last event.
func (e *Engine) Demand(now time.Time) Demand {
	d := Demand{Cluster: e.state.Cluster, Require: e.state.Config.Require, Running: make([]GangDemand, 0, len(e.state.Runs.ByEnd))}
	for _, r := range e.state.Runs.ByArrival() {
		done := r.CompletedRunTime(now)
		estimate := contract.ExtendPast(r.Estimate, done)
		g := demandOf(r.ID, r.Spec, r.Tier, r.Shape)
		g.GPUs = r.Size.GPUs()
		g.Work = time.Duration(float64(estimate-done) * r.Size.Slower)
		g.Placement = r.Place
		g.End = r.Ready.Add(time.Duration(float64(estimate-r.Done) / r.Rate))
		d.Running = append(d.Running, g)
	}
	var granted fairshare.Grants
	for _, t := range e.state.Tiers {
		for _, pending := range oldestPending(t, maxDemandPerTier) {
			gpus := sizeWithinQuota(pending, &granted)
			if gpus == 0 {
				continue
			}
			g := demandOf(pending.ID, pending.Spec, t, pending.Shape)
			g.GPUs = gpus
			g.Work = time.Duration(float64(pending.Estimate-pending.Done) / pending.Spec.SpeedAt(gpus))
			g.Excluded = e.exclusionOf(pending, now, g.Work)
			if g.Excluded.Everywhere {
				continue
			}
			granted.Add(pending.Tenant, gpus)
			g.Resizable = pending.Only == 0
			g.Start = pending.ReservedStart()
			d.Pending = append(d.Pending, g)
		}
	}
	return d
}

func demandOf(id gang.ID, spec *gang.Spec, t *state.Tier, s *shape.Shape) GangDemand {
	return GangDemand{
		ID: id, Spec: spec, Load: s.Load, Speed: s.Speed,
		TargetWait: t.TargetWait, Preempts: len(t.Preempts) > 0,
	}
}

// oldestPending returns a tier's oldest startable gangs, sorted by arrival. It returns about limit gangs at most. If
// the queue is longer, it divides the limit evenly among the organizations, and then among their tenants.
func oldestPending(t *state.Tier, limit int) []*state.Pending {
	tenants := make(map[*fairshare.Account]int)
	for i := 0; t.QueuedGangs > limit && i < len(t.TenantLines); i++ {
		tenants[t.TenantLines[i].Tenant.Top()]++
	}
	var all []*state.Pending
	for _, l := range t.TenantLines {
		full := len(all) + limit
		if len(tenants) > 0 {
			full = len(all) + limit/len(tenants)/tenants[l.Tenant.Top()] + 1
		}
		for _, pending := range l.All() {
			if len(all) == full {
				break
			}
			if !pending.Suspended() && !pending.Spec.Warmup && len(pending.Spec.Nodes) == 0 {
				all = append(all, pending)
			}
		}
	}
	slices.SortFunc(all, state.BySeq)
	return all
}

// sizeWithinQuota returns the gang's best size that the quotas allow in addition to the GPUs already granted, or 0.
func sizeWithinQuota(pending *state.Pending, granted *fairshare.Grants) int {
	fits := func(gpus int) bool { return granted.Allowed(pending.Tenant, gpus) == gpus }
	if pending.Only > 0 {
		return pending.Only * btoi(fits(pending.Only))
	}
	if fits(pending.Spec.GPUs) {
		return pending.Spec.GPUs
	}
	for _, size := range slices.Backward(pending.Spec.Elastic) {
		if fits(size.GPUs) {
			return size.GPUs
		}
	}
	return 0
}

// sampleDemand reports to the warm pool planner which lanes the running and pending gangs request.
func (e *Engine) sampleDemand() {
	if !e.state.Models.PricesLoads() || e.state.Now.Before(e.state.Pools.NextSample()) {
		return
	}
	sample := warmpool.NewSample(len(e.state.Tiers), e.state.Capacity())
	add := func(tierIndex int, tenant *fairshare.Account, s *shape.Shape, size *placement.Size, gpus int) {
		var pool cluster.Pool
		if s.Load > e.state.Config.Opening {
			pool = s.Pool(size)
		}
		sample.Add(tierIndex, tenant, pool, gpus)
	}
	for _, r := range e.state.Runs.ByEnd {
		// No tier can preempt a run within a guarantee or a min_share, so such a run counts in the highest tier.
		owed := entitlement.Of(e.state).IsEntitled(r)
		add(r.Tier.Index*btoi(!owed), r.Tenant, r.Shape, &r.Size, r.Size.GPUs())
	}
	for _, t := range e.state.Tiers {
		for _, c := range t.ShapeClasses {
			if e.state.Unrunnable(c.Shape) {
				continue
			}
			for _, q := range c.Subqueues {
				add(t.Index, q.Tenant, c.Shape, &c.Shape.Sizes[0], q.RequestedGPUs)
			}
		}
	}
	e.state.Pools.Observe(e.state.Now, sample, e.state.Models.Load)
}
