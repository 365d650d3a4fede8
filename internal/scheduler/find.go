package scheduler

import (
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// find looks for where a gang can start now without moving the start of one
// that is before it: of its sizes that fit, at the one that ends first. If
// there is none, it says why in a word, and who is ahead.
func (e *Engine) find(w *waiter, sizes []placement.Size) (best *placement.Result, why obstacle) {
	if w.shape.failed == e.room || e.tooLong(w) {
		return nil, obstacle{}
	}
	if best, why = e.fit(w, sizes); best == nil {
		e.remember(w, sizes, why.code != "", why.code)
	}
	return best, why
}

// fit is find without its caches, and so is valid within a cluster trial.
func (e *Engine) fit(w *waiter, sizes []placement.Size) (best *placement.Result, why obstacle) {
	for _, z := range sizes {
		f := e.placer.Place(w.timing(e.now), z)
		if f == nil {
			continue
		}
		if o := e.obstacle(w, f); o.code != "" {
			why = o
			f = e.placeBeside(w, z, f.End)
		}
		if f != nil && (best == nil || f.End < best.End) {
			best = f
		}
	}
	return best, why
}

// obstacle is why a gang that might fit does not start.
type obstacle struct {
	code  gang.Code
	ahead gang.ID
}

// obstacle is what keeps a gang from starting where there is room; its zero value
// for nothing.
func (e *Engine) obstacle(w *waiter, f *placement.Result) obstacle {
	holds := e.calendar.HoldsOf(f.Members)
	if c := e.calendar.Conflict(w.Spec.MemberNeed, holds, f.End); c != nil {
		return obstacle{code: gang.CodeReservedOther, ahead: c.Owner}
	}
	if reservation.HitsWindow(holds, f.End) {
		return obstacle{code: gang.CodeMaintenance}
	}
	return obstacle{}
}

// placeBeside places a gang, which has no claim itself yet, on what nobody before
// it has a reservation on, up to the end that it would have.
func (e *Engine) placeBeside(w *waiter, z placement.Size, end int64) *placement.Result {
	mark := e.cluster.Mark()
	e.calendar.Fence(end)
	e.calendar.FenceWindows(end)
	f := e.placer.Place(w.timing(e.now), z)
	e.cluster.Rollback(mark)
	if f == nil || e.obstacle(w, f).code != "" {
		return nil
	}
	return f
}

// remember notes that a shape does not fit, until there is more room, or that
// gangs of it that take as long as this one, or longer, would delay others or run
// into a window.
func (e *Engine) remember(w *waiter, sizes []placement.Size, fits bool, why gang.Code) {
	s := w.shape
	switch {
	case !fits && len(sizes) == len(s.sizes):
		s.failed, s.failedIn = e.room, e.decision
		if s.tried != e.fleet {
			s.tried, s.stuck = e.fleet, e.stuckNow(s)
		}
	case fits && (s.longRound != e.round || w.shortest < s.long):
		s.longRound, s.long, s.longWhy = e.round, w.shortest, why
	}
}

// recallFits keeps in mind what does not fit: GPUs that became free help only
// those shapes that have room in a domain of theirs now.
func (e *Engine) recallFits() {
	if len(e.gained) == 0 {
		return
	}
	before := e.room
	e.room++
	for _, s := range e.shapes {
		if s.failed == before && !e.mayFit(s) {
			s.failed = e.room
		}
	}
	e.gained = e.gained[:0]
}

// mayFit reports whether a domain in which GPUs became free has enough nodes
// with enough of them.
func (e *Engine) mayFit(s *shape) bool {
	for _, z := range s.sizes {
		var last *cluster.Domain
		model := "" // of the node before
		for _, n := range e.gained {
			d := e.cluster.Root()
			if z.Require >= 0 {
				d = n.Domain(z.Require)
			}
			if d == last && n.Model == model || z.GPU != "" && z.GPU != n.Model {
				continue
			}
			last, model = d, n.Model
			if d.NodesWith(cluster.Free, n.Model, z.PerNode) >= z.Members {
				return true
			}
		}
	}
	return false
}

// tooLong reports whether a gang takes as long as one of its shape that would
// have delayed others in this decision, or have run into a window.
func (e *Engine) tooLong(w *waiter) bool {
	return w.shape.longRound == e.round && w.shortest >= w.shape.long
}
