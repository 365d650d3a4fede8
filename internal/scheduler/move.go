package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// destination finds free, unreserved GPUs on which a run continues at its size, at a speed or faster,
// and in no wider domain. It must be called within a cluster trial in which the run is vacated.
func (e *Engine) destination(r *run, speed float64) (best *placement.Result) {
	w := r.requeued(e.now)
	at := slices.IndexFunc(w.sizes, func(z placement.Size) bool { return z.GPUs() == r.size.GPUs() })
	if at < 0 || r.held < len(r.seats) {
		return nil
	}
	z, timing := w.sizes[at], w.timing(e.now.Add(r.saveTime()))
	defer e.cluster.Rollback(e.cluster.Mark())
	end := e.calendar.Binding(e.shapes.latestEnd(timing, &z, 0))
	e.calendar.FenceWindows(end)
	e.calendar.FenceWhere(func(res *reservation.Reservation) bool { // one that waits for the run anyway loses little
		return res.From < e.calendar.Binding(0) || res.From < end && !res.Overlaps(r.place)
	})
	z.Avoid = slices.Concat(z.Avoid, r.disfavor)
	for _, model := range e.placer.ModelsFor(z.Request) {
		on := z
		on.GPU = model
		f := e.placer.Place(timing, on)
		if f != nil && r.shape.speedOn(f.GPU) >= speed && (best == nil || f.End < best.End) &&
			e.placer.LevelOf(f.Members) >= min(z.Narrowest, e.placer.LevelOf(r.place)) {
			best, f.Size.GPU = f, z.GPU
		}
	}
	return best
}

// relocate finds the destinations of the victims that move for a placement, widest first. It returns one that has none, or nil.
func (e *Engine) relocate(victims []*victim, f *placement.Result) *run {
	movers := slices.DeleteFunc(slices.Clone(victims), func(v *victim) bool { return v.ground != byMove })
	if len(movers) == 0 {
		return nil
	}
	defer e.cluster.Rollback(e.cluster.Mark())
	take := func(f *placement.Result) {
		for _, h := range e.calendar.HoldsOf(f.Members) {
			e.cluster.Take(h.Timeline.Node, h.GPUs&h.Timeline.Node.Free(), f.Size.Need)
		}
	}
	for _, v := range victims {
		e.selector.Vacate(v.run)
	}
	take(f)
	for _, v := range victims {
		if v.next != nil {
			take(v.next)
		}
	}
	slices.SortStableFunc(movers, func(a, b *victim) int { return cmp.Compare(b.size.PerNode, a.size.PerNode) })
	for _, v := range movers {
		if v.next = e.destination(v.run, v.shape.speedOn(v.gpu)); v.next == nil {
			return v.run
		}
		take(v.next)
	}
	return nil
}

// holdFor plans where a run continues after a stop.
func (p *pass) holdFor(r *run, f *placement.Result, by time.Time) {
	more := max(0, f.Size.GPUs()-r.size.GPUs())
	if f.Size.GPUs() == r.size.GPUs() {
		more = r.size.GPUs() // its quota must outlast the wait for other victims
	}
	p.commit(&plan{owner: r.id, resizes: true, target: f, holds: p.e.calendar.HoldsOf(f.Members), by: by, loan: r.loan, tenant: r.tenant, more: more}, nil)
}

// moveToFaster moves runs to much faster GPUs that no pending gang can use. Each period begins with other runs.
func (p *pass) moveToFaster(tiers []*tier) {
	e, tried := p.e, 0
	if !e.step.newPeriod || !e.cfg.consolidates() || len(e.cluster.Models()) < 2 {
		return
	}
	runs := e.runs.byArrival()
	first := int(uint64(e.now.UnixNano()/int64(e.cfg.reviewPeriod())) * uint64(tuning.maxReviews) % uint64(max(1, len(runs))))
	for _, r := range slices.Concat(runs[first:], runs[:first]) {
		at, speed := r.matureAt(&e.cfg, e.now), tuning.muchFaster*r.shape.speedOn(r.gpu)
		hasRoom := func(model string) bool {
			return r.shape.speedOn(model) >= speed && e.cluster.Root().NodesWith(cluster.Free, model, r.size.PerNode) >= r.shape.sizes[len(r.shape.sizes)-1].Members
		}
		if at.IsZero() || at.After(e.now) || r.stop != nil || r.spec.Pinned || r.starting(&e.cfg, e.now) || r.protection.until > e.now.UnixNano() ||
			r.tier.rank >= len(tiers) || !slices.ContainsFunc(e.placer.ModelsFor(r.size.Request), hasRoom) {
			continue
		}
		if tried++; tried > tuning.maxReviews {
			return
		}
		if f := e.destination(r, speed); f != nil && reservation.After(f.End, e.cfg.longWait()) < r.end.UnixNano() {
			by := e.now.Add(r.unhurriedGrace())
			p.holdFor(r, f, by)
			e.stop(r, Stop{Cause: Moved, Mode: Graceful, Optional: true, To: r.size.GPUs(), By: by})
			p.repeat = true
		}
	}
}
