package scheduler

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// A gang that keeps its place is first in its tier, and still behind others: those
// of higher tiers, of a min_share, of a guarantee. Each of them may start on GPUs
// that it has a claim to, and best fit leads them there, since a node that empties
// for a wide gang is the fullest one that has room. A trickle of narrow gangs would
// put it off for ever, on a cluster that has room for all of them.
//
// So who is ahead leaves those GPUs alone where another place is as good: it is no
// wider, and the gang ends no later there. Where there is none, the order decides.

// sidestep is where a gang starts that was going to start at f.
func (e *Engine) sidestep(w *waiter, f *found) *found {
	kept := e.keptBehind(w)
	if !slices.ContainsFunc(kept, func(c *claim) bool { return c.overlaps(f.place) }) {
		return f
	}
	mark := e.cluster.Mark()
	for _, c := range kept {
		for _, h := range c.at {
			if e.bay(h.bay.node) == h.bay { // it is there still
				e.cluster.Take(h.bay.node, h.gpus&h.bay.node.Free(), gang.Need{})
			}
		}
	}
	other := e.place(w, f.size)
	e.cluster.Rollback(mark)
	if other == nil || other.end > f.end || e.levelOf(other.place) < e.levelOf(f.place) || e.obstacle(w, other).code != "" {
		return f
	}
	return other
}

// keptBehind lists what those gangs had a claim to last that keep their places, and
// whose turn comes after that of w.
func (e *Engine) keptBehind(w *waiter) []*claim {
	var out []*claim
	for _, t := range e.tiers {
		if k := t.kept; k != w && !e.cfg.Policy.Arrival && e.isWaiting(k) && k.round != e.round {
			if c := e.lastClaim(k); c != nil {
				out = append(out, c)
			}
		}
	}
	return out
}

func (c *claim) overlaps(p gang.Placement) bool {
	return slices.ContainsFunc(c.at, func(h hold) bool {
		return slices.ContainsFunc(p, func(m gang.Member) bool {
			return m.Node == h.bay.node.ID && cluster.MaskOf(m.GPUs)&h.gpus != 0
		})
	})
}

// levelOf is the narrowest level with a domain that has all members; -1 where only
// the cluster has.
func (e *Engine) levelOf(p gang.Placement) int {
	level, first := len(e.cluster.Levels())-1, e.cluster.Node(p[0].Node)
	for ; level >= 0; level-- {
		if !slices.ContainsFunc(p, func(m gang.Member) bool { return e.cluster.Node(m.Node).Domain(level) != first.Domain(level) }) {
			break
		}
	}
	return level
}
