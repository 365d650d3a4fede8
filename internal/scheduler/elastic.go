package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// grow resizes elastic runs of some tiers, oldest first, onto GPUs that no pending gang can
// use. While its tier has a backlog, a run grows only to meet a deadline.
func (p *pass) grow(tiers []*tier) {
	e, tried := p.e, 0
	if len(e.runs.elastic) == 0 || e.cluster.GPUs(cluster.Free) == 0 {
		return
	}
	backlog := e.cache.contention().backlog
	for _, r := range e.runs.elastic {
		if len(r.spec.Elastic) == 0 || backlog[r.tier.rank] > 0 && !after(r.end, deadlineOf(r.spec)) || r.tier.rank >= len(tiers) ||
			r.stop != nil || !e.cfg.Policy.checkpoints(r.spec) || r.loading(e.now) {
			continue
		}
		if tried++; tried > tuning.maxGrowths {
			e.Counts.CutSearches++
			return
		}
		if f := p.larger(r); f != nil {
			p.holdFor(r, f, time.Time{})
			e.stop(r, Stop{Cause: Resized, Mode: Graceful, To: f.Size.GPUs(), By: e.now.Add(r.spec.Checkpoint.Cost)})
			p.repeat = true
		}
	}
}

// larger returns the placement, up to the preferred size, on which a run ends first, restart
// included. It is nil if the run ends first where it is.
func (p *pass) larger(r *run) (best *placement.Result) {
	e, w, save := p.e, r.requeued(p.e.now), r.spec.Checkpoint.Cost
	timing, lanes := w.timing(e.now), backfillClaim(e, r.tier, r.shape)
	for _, z := range w.sizes {
		more := z.GPUs() - r.size.GPUs()
		if more <= 0 || more > e.cluster.GPUs(cluster.Free) || z.GPUs() > r.spec.GPUs || w.exceededQuota(more) != nil || !e.repaysGrowth(r, &z) {
			continue
		}
		mark := e.cluster.Mark()
		lanes.hideForbidden(&z)
		e.selector.Vacate(r)
		e.calendar.Fence(reservation.Never)
		e.calendar.FenceWindows(e.shapes.latestEnd(timing, &z, save))
		var f *placement.Result
		for _, from := range []source{onWarm, onParked, anywhere} {
			if on, possible := from.restrict(e.cluster, r.shape, z); possible && f == nil {
				f = e.placer.Place(timing, on)
			}
		}
		if e.cluster.Rollback(mark); f == nil {
			continue
		}
		if f.End = reservation.After(f.End, save); f.End < r.end.UnixNano() && (best == nil || f.End < best.End) {
			best = f
		}
	}
	return best
}

// shrink returns the largest smaller size at which a victim can continue beside a preemptor
// with a need on some GPUs, or nil.
func (p *pass) shrink(v *run, need gang.Need, taken []reservation.Hold) (best *placement.Result) {
	e := p.e
	for _, z := range v.shape.sizesFor(v.spec) {
		if z.GPUs() >= v.size.GPUs() || best != nil && z.GPUs() <= best.Size.GPUs() {
			continue
		}
		members := p.remainder(v, z, need, taken)
		if members == nil {
			continue
		}
		end := e.now.Add(time.Duration(float64(v.estimate-v.progress(e.now)) * z.Slower)).UnixNano()
		if holds := e.calendar.HoldsOf(members); !reservation.HitsWindow(holds, end) && reservation.Satisfies(z.Request, holds, v.gpu) {
			best = &placement.Result{Members: members, Size: z, GPU: v.gpu, End: end}
		}
	}
	return best
}

// remainder chooses the members of a size among a victim's healthy GPUs that no plan takes.
func (p *pass) remainder(v *run, z placement.Size, need gang.Need, taken []reservation.Hold) (members gang.Placement) {
	for _, m := range v.place {
		n := p.e.cluster.Node(m.Node)
		if n == nil {
			continue // the member was unknown when the run was adopted
		}
		gpus := cluster.MaskOf(m.GPUs) & n.Usable()
		if at := slices.IndexFunc(taken, func(h reservation.Hold) bool { return h.Timeline.Node == n }); at >= 0 {
			if gpus &^= taken[at].GPUs; n.Tight() && !n.Fits(cluster.Free, need) {
				continue // both might not fit
			}
		}
		if gpus.Count() >= z.PerNode {
			members = append(members, gang.Member{Node: m.Node, GPUs: n.Closest(gpus, z.PerNode).Indexes()})
		}
	}
	if z.Segment > 0 {
		members = p.e.placer.InSegments(members, z.Segment)
	}
	if len(members) < z.Members {
		return nil
	}
	return members[:z.Members]
}
