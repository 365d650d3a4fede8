package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// maxGrowths bounds the gangs that are tried for a larger size in a decision.
const maxGrowths = 16

// mayResize notes a run whose gang could have another size in its place: the
// oldest run grows first.
func (e *Engine) mayResize(r *run) {
	if len(r.spec.Elastic) == 0 {
		return
	}
	at, _ := slices.BinarySearchFunc(e.elastic, r, func(o, r *run) int {
		return cmp.Or(o.began.Compare(r.began), cmp.Compare(o.seq, r.seq), cmp.Compare(o.attempt, r.attempt))
	})
	e.elastic = slices.Insert(e.elastic, at, r)
}

// grow gives GPUs that no gang that waits can use, and none has a reservation on, to
// elastic gangs that run at less than they prefer, where that has them end
// sooner.
func (e *Engine) grow() {
	tried := 0
	for _, r := range e.elastic {
		if r.stop != nil || !e.saves(r) || r.size.GPUs() >= r.spec.GPUs || r.loading(e.now) || !e.mayGrow(r) {
			continue
		}
		if tried++; tried > maxGrowths {
			e.Counts.CutSearches++
			return
		}
		if f := e.larger(r); f != nil {
			if e.outranked(e.afterStop(r)) {
				return
			}
			p := &plan{owner: r.id, resizes: true, found: f, at: e.calendar.HoldsOf(f.Members), tenant: r.tenant, more: f.Size.GPUs() - r.size.GPUs()}
			e.keep(p)
			e.calendar.Add(p.claim(nil, r))
			e.orderStop(r, Stop{Cause: Resized, Mode: Graceful, To: f.Size.GPUs(), By: e.now.Add(r.spec.Checkpoint.Cost)})
		}
	}
}

// mayGrow is false for a pooled run if too few warm or spare GPUs are free for any larger size.
func (e *Engine) mayGrow(r *run) bool {
	if !r.shape.pooled {
		return true
	}
	for i := range r.shape.sizes {
		z := &r.shape.sizes[i]
		if more := z.GPUs() - r.size.GPUs(); more > 0 && e.supplyFor(r.tier).Horizon(r.shape.pool(z), more, warmpool.SpareLanes, e.idleCutoff(r.tier, r.shape)).Cold == reservation.Never {
			return true
		}
	}
	return false
}

// saves reports whether a run can be stopped so that it goes on from there.
func (e *Engine) saves(r *run) bool { return r.spec.Checkpoint != nil && !e.cfg.Policy.NoCheckpoints }

// larger finds a larger size at which a run ends sooner, all counted.
func (e *Engine) larger(r *run) *placement.Result {
	c := r.spec.Checkpoint
	next := e.afterStop(r)
	sizes := slices.Clone(r.shape.sizes)
	slices.SortFunc(sizes, func(a, b placement.Size) int { return cmp.Compare(b.GPUs(), a.GPUs()) })
	var best *placement.Result
	for _, z := range sizes {
		if z.GPUs() <= r.size.GPUs() || z.GPUs() > r.spec.GPUs || r.tenant.MaxGPUs > 0 && r.tenant.Running+r.tenant.Planned-r.size.GPUs()+z.GPUs() > r.tenant.MaxGPUs {
			continue
		}
		mark := e.cluster.Mark()
		if r.shape.pooled {
			e.pools.Fence(e.claimant(next, []placement.Size{z}, warmpool.SpareLanes))
		}
		e.selector.Vacate(r)
		e.calendar.Fence(reservation.Never)
		e.calendar.FenceWindows(e.latest(next, z, c.Cost))
		f := e.placeGrown(next, z)
		e.cluster.Rollback(mark)
		if f == nil {
			continue
		}
		f.End = reservation.After(f.End, c.Cost)
		if time.Unix(0, f.End).Before(r.end) && (best == nil || f.End < best.End) {
			best = f
		}
	}
	return best
}

// placeGrown places a gang at a larger size, on warm lanes if its load matters and there are enough.
func (e *Engine) placeGrown(w *waiter, z placement.Size) *placement.Result {
	if warm := z; w.shape.pooled {
		warm.Warm = w.shape.lane
		if f := e.placer.Place(w.timing(e.now), warm); f != nil {
			return f
		}
	}
	return e.placer.Place(w.timing(e.now), z)
}

// afterStop is a run as it would wait after a graceful stop now.
func (e *Engine) afterStop(r *run) *waiter {
	return &waiter{
		Gang: Gang{ID: r.id, Seq: r.seq, Attempt: r.attempt + 1, Spec: r.spec, Done: r.progress(e.now)},
		tier: r.tier, tenant: r.tenant, shape: r.shape, estimate: r.estimate,
	}
}

// leaveNodes has gangs leave nodes that are drained, in maintenance, or will be taken away:
// those that can save their state in time. Others run on while the node is
// there.
func (e *Engine) leaveNodes() {
	if !e.leaves {
		return
	}
	e.leaves = false
	for _, r := range e.running() {
		if r.stop != nil || !e.saves(r) {
			continue
		}
		for _, s := range r.seats {
			if s == nil || !e.leaving[s.Node.ID] {
				continue
			}
			if stop, leaves := e.leave(r, s.Node); leaves {
				e.orderStop(r, stop)
				break
			}
		}
	}
}

func (e *Engine) leave(r *run, n *cluster.Node) (Stop, bool) {
	cost := r.spec.Checkpoint.Cost
	switch {
	case !n.GoneAt.IsZero():
		return Stop{Cause: Spot, Mode: Graceful, By: n.GoneAt}, !e.now.Add(cost).After(n.GoneAt)
	case e.shut[n.ID] != nil && !e.shut[n.ID].Draining:
		return Stop{Cause: Maintained, Mode: Graceful, By: e.now.Add(cost)}, true
	default:
		return Stop{Cause: Drained, Mode: Graceful, By: e.now.Add(cost)}, n.Draining
	}
}

// running lists the runs by their arrival.
func (e *Engine) running() []*run {
	out := slices.Clone(e.ends)
	slices.SortFunc(out, func(a, b *run) int { return cmp.Compare(a.seq, b.seq) })
	return out
}
