package scheduler

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// protection is when a run may be preempted, in Unix nanoseconds: by any gang, and by one
// that uses the same weights, so that the run would not lose its load.
type protection struct{ until, sameLanesUntil int64 }

// protect sets a run's protection, which counts from the first step, so that a load is never
// interrupted. By default it doubles with each attempt that was preempted without saving any progress,
// so every gang eventually advances, even one that cannot checkpoint.
func (r *run) protect() {
	until := func(keepsLanes bool) int64 {
		d := r.tier.Protected
		if r.tier.ScaledProtection {
			d = min(tuning.protection*r.restartCost(keepsLanes), tuning.maxProtection)
		}
		if d = max(d, r.slice); r.setbacks > 0 && r.tier.ScaledProtection {
			d = max(d, tuning.stalledProtection)
			for i := 0; i < r.setbacks && d < maxEstimate/2; i++ {
				d *= 2
			}
		}
		return reservation.After(r.ready.UnixNano(), d)
	}
	r.protection = protection{until(false), until(true)}
}

func (r *run) protectedUntil(keepsLanes bool) time.Time {
	if keepsLanes {
		return time.Unix(0, r.protection.sameLanesUntil).In(r.began.Location())
	}
	return time.Unix(0, r.protection.until).In(r.began.Location())
}

// runGroup is a tier's runs in one pool that higher tiers may preempt, now or later.
type runGroup struct {
	pool cluster.Pool
	runs []*run // by the end of their protection
}

func byProtection(a, b *run) int {
	return cmp.Or(cmp.Compare(a.protection.until, b.protection.until), cmp.Compare(a.seq, b.seq), cmp.Compare(a.attempt, b.attempt))
}

// protected returns the runs that are still protected from gangs of other models.
func (g *runGroup) protected(now time.Time) []*run {
	return g.runs[sort.Search(len(g.runs), func(i int) bool { return g.runs[i].protection.until > now.UnixNano() }):]
}

func (t *tier) findGroup(r *run) (int, bool) {
	return slices.BinarySearchFunc(t.groups, r.shape.pool(&r.size), func(g *runGroup, p cluster.Pool) int { return g.pool.Compare(p) })
}

// addRun protects a run and indexes it.
func (t *tier) addRun(r *run) {
	if r.protect(); r.owed || r.spec.Pinned {
		return
	}
	at, found := t.findGroup(r)
	if !found {
		t.groups = slices.Insert(t.groups, at, &runGroup{pool: r.shape.pool(&r.size)})
	}
	g := t.groups[at]
	at, _ = slices.BinarySearchFunc(g.runs, r, byProtection)
	g.runs = slices.Insert(g.runs, at, r)
}

func (t *tier) removeRun(r *run) {
	if r.owed || r.spec.Pinned {
		return
	}
	at, _ := t.findGroup(r)
	g := t.groups[at]
	i, _ := slices.BinarySearchFunc(g.runs, r, byProtection)
	if g.runs = slices.Delete(g.runs, i, i+1); len(g.runs) == 0 {
		t.groups = slices.Delete(t.groups, at, at+1)
	}
}

// reprotect must follow a change of a run's first step, its tier or its model's load time.
func (r *run) reprotect() {
	r.tier.removeRun(r)
	r.tier.addRun(r)
}

// restartCost is the time that a checkpoint takes, plus the time that this attempt took to start.
func (r *run) restartCost(keepsLanes bool) time.Duration {
	startup := max(0, r.ready.Sub(r.began))
	if r.cold && keepsLanes {
		startup = max(0, startup-r.shape.load)
	}
	if c := r.spec.Checkpoint; c != nil {
		return startup + min(c.Cost, r.tier.Grace) // a longer save is never waited for
	}
	return startup
}

// starting reports whether a run's first step is overdue, so that its protection has no known end.
func (r *run) starting(c *Config, now time.Time) bool {
	return c.ConfirmsStarts && r.unconfirmed && !now.Before(r.ready)
}

// stopCost returns the cheapest way to stop a run within a grace period, and the run time
// that this loses.
func (r *run) stopCost(now time.Time, grace time.Duration, policy Policy) (time.Duration, Mode) {
	lost := r.unsaved(now)
	if c := r.spec.Checkpoint; policy.checkpoints(r.spec) && c.Cost <= min(grace, lost) {
		return c.Cost, Graceful
	}
	return lost, Hard
}
