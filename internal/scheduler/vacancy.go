package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// The queries in this file let a caller prepare nodes for pending gangs. They change nothing.

// Backlog is a group of pending gangs with the same shape and tier.
type Backlog struct {
	Gangs []gang.ID
	// Sizes lists the gangs' sizes, the preferred size first.
	Sizes []placement.Size
	// Load is the startup time on cold GPUs.
	Load time.Duration
	// Reserved is the earliest reserved start among the gangs, if any.
	Reserved time.Time
	// OverQuota is set if every gang waits for the quota of its tenant or organization.
	OverQuota bool
	// Constrained is set if too few nodes meet the gangs' constraints, including their node sets.
	Constrained bool

	shape *shape.Shape
	tier  *state.Tier
}

// Backlogs groups the given gangs that could start sooner on additional nodes. The groups are sorted by tier, and
// then follow the order of ids. It omits gangs that are held, uploading, preempting or waiting for a warm lane. It
// also omits gangs over a quota, unless they are the first of their group.
func (e *Engine) Backlogs(ids []gang.ID) []*Backlog {
	var out []*Backlog
	groups := make(map[*state.ShapeClass]*Backlog)
	requested := fairshare.Grants{}
	for _, id := range ids {
		pending := e.state.Queue.ByID[id]
		if pending == nil || pending.Held || pending.Upload != UploadDone || pending.Plan != nil || pending.Shape.Unresolved() || pending.Wait.Code == client.WaitWarmLane {
			continue
		}
		b := groups[pending.Subqueue.Class]
		gpus := contract.FewestGPUs(pending.Spec)
		if requested.Allowed(pending.Tenant, gpus) < gpus && b != nil {
			continue
		}
		requested.Add(pending.Tenant, gpus)
		if b == nil {
			b = &Backlog{Sizes: slices.Clone(pending.Sizes), Load: pending.Shape.Load, shape: pending.Shape, tier: pending.Tier}
			b.OverQuota = true
			b.Constrained = pending.Wait.Code == client.WaitConstraint
			out = append(out, b)
			groups[pending.Subqueue.Class] = b
		}
		b.Gangs = append(b.Gangs, id)
		b.OverQuota = b.OverQuota && admit.OverQuota(pending)
		if start := pending.ReservedStart(); !start.IsZero() && (b.Reserved.IsZero() || start.Before(b.Reserved)) {
			b.Reserved = start
		}
	}
	slices.SortStableFunc(out, func(a, b *Backlog) int { return cmp.Compare(a.tier.Index, b.tier.Index) })
	return out
}

// Preempting reports whether a pending gang has been given GPUs and waits for their release.
func (e *Engine) Preempting(id gang.ID) bool {
	pending := e.state.Queue.ByID[id]
	return pending != nil && pending.Plan != nil
}

// Occupies reports whether a started gang has a member on a node.
func (e *Engine) Occupies(id gang.ID, node string) bool {
	if r := e.state.Runs.ByID[id]; r != nil {
		for _, s := range r.Seats {
			if s != nil && s.Node.ID == node {
				return true
			}
		}
	}
	return false
}

// Vacancy is capacity for one member on a node, now or later.
type Vacancy struct {
	Node *cluster.Node
	// FreeIn is the time until its GPUs are free or can be preempted. It ignores reservations.
	FreeIn time.Duration
	// Warm is set if those GPUs will have the model in memory.
	Warm bool
}

// Vacancies returns, in topology order, the places where members of a backlog could run under a request. The request
// is usually one of the backlog's sizes with fewer restrictions.
func (e *Engine) Vacancies(b *Backlog, r placement.Request, now time.Time) (out []Vacancy) {
	if r.Missing != "" {
		return nil
	}
	r = e.state.Placer.RelaxAvoid(r)
	releases := b.releases(e, now)
	for _, model := range e.state.Placer.ModelsFor(r) {
		for _, n := range e.state.Placer.Eligible(e.state.Cluster.Root(), r, model, cluster.Usable) {
			free := n.Free().Count()
			warm := len(n.FreeLanes(cluster.Lanes{Pool: cluster.Pool{Model: b.shape.Lane, Width: r.PerNode}}))
			before := len(out)
			for ; free >= r.PerNode && n.Fits(cluster.Free, r.Need); free, warm = free-r.PerNode, warm-1 {
				out = append(out, Vacancy{Node: n, Warm: warm > 0})
			}
			slices.SortStableFunc(releases[n], func(a, b gpuRelease) int { return cmp.Compare(a.freeIn, b.freeIn) })
			for _, next := range releases[n] {
				for free += next.gpus; free >= r.PerNode; free -= r.PerNode {
					out = append(out, Vacancy{Node: n, FreeIn: next.freeIn, Warm: next.sameModel && next.gpus == r.PerNode})
				}
			}
			if len(out) == before { // The member that holds the GPUs has no known end.
				out = append(out, Vacancy{Node: n, FreeIn: contract.DefaultEstimate})
			}
		}
	}
	return out
}

// gpuRelease describes when a running member's GPUs become available to a backlog.
type gpuRelease struct {
	freeIn    time.Duration
	gpus      int
	sameModel bool
}

func (b *Backlog) releases(e *Engine, now time.Time) map[*cluster.Node][]gpuRelease {
	out := make(map[*cluster.Node][]gpuRelease)
	for _, r := range e.state.Runs.ByEnd {
		freeIn := max(0, r.End.Sub(now))
		if !e.state.Config.Policy.NoPreemption && b.tier.Outranks(r) && !entitlement.Of(e.state).IsEntitled(r) && !r.Spec.Pinned {
			// The extra second makes a free node the better choice.
			freeIn = min(freeIn, max(0, e.state.TimeAt(protect.ProtectedUntil(r, b.tier, r.Shape.Lane == b.shape.Lane)).Sub(now))+protect.Grace(b.tier)+time.Second)
		}
		for _, s := range r.Seats {
			if s != nil {
				gpus := (s.GPUs & s.Node.GPUsIn(cluster.Usable)).Count()
				out[s.Node] = append(out[s.Node], gpuRelease{freeIn, gpus, r.Shape.Lane == b.shape.Lane})
			}
		}
	}
	return out
}
