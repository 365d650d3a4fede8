package scheduler

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// A gang that keeps its place is first in its tier, and still behind others: those
// of higher tiers, of a min_share, of a guarantee. Each of them may start on GPUs
// that it has a reservation on, and best fit leads them there, since a node that empties
// for a wide gang is the fullest one that has room. A trickle of narrow gangs would
// put it off for ever, on a cluster that has room for all of them.
//
// So who is ahead leaves those GPUs alone where another place is as good: it is no
// wider, and the gang ends no later there. Where there is none, the order decides.

// sidestep is where a gang starts that was going to start at f.
func (e *Engine) sidestep(w *waiter, f *placement.Result) *placement.Result {
	kept := e.keptBehind(w)
	if !slices.ContainsFunc(kept, func(c *reservation.Reservation) bool { return c.Overlaps(f.Members) }) {
		return f
	}
	mark := e.cluster.Mark()
	for _, c := range kept {
		for _, h := range c.Holds {
			if e.calendar.Timeline(h.Timeline.Node) == h.Timeline { // it is there still
				e.cluster.Take(h.Timeline.Node, h.GPUs&h.Timeline.Node.Free(), gang.Need{})
			}
		}
	}
	other := e.placer.Place(w.timing(e.now), f.Size)
	e.cluster.Rollback(mark)
	if other == nil || other.End > f.End || e.placer.LevelOf(other.Members) < e.placer.LevelOf(f.Members) || e.obstacle(w, other).code != "" {
		return f
	}
	return other
}

// keptBehind lists what those gangs had a reservation on last that keep their places, and
// whose turn comes after that of w.
func (e *Engine) keptBehind(w *waiter) []*reservation.Reservation {
	var out []*reservation.Reservation
	for _, t := range e.tiers {
		if k := t.kept; k != w && !e.cfg.Policy.Arrival && e.isWaiting(k) && k.round != e.round {
			if c := e.lastClaim(k); c != nil {
				out = append(out, c)
			}
		}
	}
	return out
}
