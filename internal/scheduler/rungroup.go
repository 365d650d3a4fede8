package scheduler

import (
	"iter"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// runGroup is a tier's runs in one pool that higher tiers may preempt, now or later.
type runGroup struct {
	pool  cluster.Pool
	runs  []*run
	lanes int
}

// index adds a run to its group (sign +1) or removes it (-1).
func (t *tier) index(r *run, sign int) {
	if r.owed || r.spec.Pinned {
		return
	}
	pool := r.shape.pool(&r.size)
	at, found := slices.BinarySearchFunc(t.groups, pool, func(g *runGroup, p cluster.Pool) int { return g.pool.Compare(p) })
	if !found {
		t.groups = slices.Insert(t.groups, at, &runGroup{pool: pool})
	}
	g := t.groups[at]
	if g.lanes += sign * len(r.seats); sign > 0 {
		g.runs = append(g.runs, r)
		return
	}
	i := slices.Index(g.runs, r)
	if g.runs = slices.Delete(g.runs, i, i+1); len(g.runs) == 0 {
		t.groups = slices.Delete(t.groups, at, at+1)
	}
}

// groupsBelow yields the run groups of the tiers that t preempts.
func (e *Engine) groupsBelow(t *tier) iter.Seq[*runGroup] {
	return func(yield func(*runGroup) bool) {
		for _, lower := range e.tiers {
			if !e.preempts(t) || !slices.Contains(t.Preempts, lower.Name) {
				continue
			}
			for _, g := range lower.groups {
				if !yield(g) {
					return
				}
			}
		}
	}
}
