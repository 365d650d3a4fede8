package scheduler

import (
	"iter"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// runGroup is a tier's runs in one pool that higher tiers may preempt, now or later.
type runGroup struct {
	pool  cluster.Pool
	runs  []*run
	lanes int
	// recent includes every run that is protected or loading.
	recent []*run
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
		g.runs, g.recent = append(g.runs, r), append(g.recent, r)
		return
	}
	g.recent = slices.DeleteFunc(g.recent, func(o *run) bool { return o == r })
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

// settled reports whether a run has loaded its weights and is no longer protected.
func (r *run) settled(now time.Time) bool {
	return !r.loading(now) && (r.tier.Protected == 0 || !now.Before(r.protectedUntil()))
}

// settledLanes counts the lanes of the settled runs.
func (g *runGroup) settledLanes(now time.Time) int {
	g.recent = slices.DeleteFunc(g.recent, func(r *run) bool { return r.settled(now) })
	lanes := g.lanes
	for _, r := range g.recent {
		lanes -= len(r.seats)
	}
	return lanes
}
