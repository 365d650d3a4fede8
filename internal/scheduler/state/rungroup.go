package state

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Protection holds the latest end of a run's protection, in Unix nanoseconds. Until applies to any preemptor.
// SameLanesUntil applies to a preemptor that uses the same weights, so that the run would not lose its load.
type Protection struct{ Until, SameLanesUntil int64 }

// RunGroup holds a tier's runs in one pool that higher tiers may preempt, now or later.
type RunGroup struct {
	Tier *Tier
	Pool cluster.Pool
	Runs []*Run // sorted by the end of their protection
}

func byProtection(a, b *Run) int {
	return cmp.Or(cmp.Compare(a.Protection.Until, b.Protection.Until), cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Attempt, b.Attempt))
}

// Protected returns the runs that are still protected from gangs of other models.
func (g *RunGroup) Protected(now time.Time) []*Run {
	return g.Runs[sort.Search(len(g.Runs), func(i int) bool { return g.Runs[i].Protection.Until > now.UnixNano() }):]
}

func (t *Tier) findGroup(r *Run) (int, bool) {
	return slices.BinarySearchFunc(t.groups, r.Shape.Pool(&r.Size), func(g *RunGroup, p cluster.Pool) int { return g.Pool.Compare(p) })
}

// AddRun indexes a run by its protection.
func (t *Tier) AddRun(r *Run) {
	if r.Spec.Pinned {
		return
	}
	at, found := t.findGroup(r)
	if !found {
		t.groups = slices.Insert(t.groups, at, &RunGroup{Tier: t, Pool: r.Shape.Pool(&r.Size)})
	}
	g := t.groups[at]
	at, _ = slices.BinarySearchFunc(g.Runs, r, byProtection)
	g.Runs = slices.Insert(g.Runs, at, r)
}

// RemoveRun undoes AddRun. The run's protection must not have changed since.
func (t *Tier) RemoveRun(r *Run) {
	if r.Spec.Pinned {
		return
	}
	at, _ := t.findGroup(r)
	g := t.groups[at]
	i, _ := slices.BinarySearchFunc(g.Runs, r, byProtection)
	g.Runs = slices.Delete(g.Runs, i, i+1)
	if len(g.Runs) == 0 {
		t.groups = slices.Delete(t.groups, at, at+1)
	}
}
