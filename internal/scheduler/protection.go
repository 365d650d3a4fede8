package scheduler

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// protection is when a run may be preempted at the latest, in Unix nanoseconds: by any gang, and by one
// that uses the same weights, so that the run would not lose its load.
type protection struct{ until, sameLanesUntil int64 }

// maxWait is the longest that a tier's gangs wait for a victim's protection and its save together.
func (t *tier) maxWait() time.Duration {
	return min(tuning.maxWait, cmp.Or(t.TargetWait, tuning.maxWait))
}

// grace is the time that a tier gives every victim to save.
func (t *tier) grace() time.Duration { return min(t.Grace, cmp.Or(t.TargetWait, t.Grace)) }

// longestGrace is the time that a tier gives a victim that would otherwise lose much.
func (t *tier) longestGrace() time.Duration {
	if t.ScaledGrace {
		return max(t.grace(), t.maxWait())
	}
	return t.grace()
}

// protect computes a run's protection. It counts from the first step, so that a load is not interrupted.
func (r *run) protect() {
	until := func(keepsLanes bool) int64 {
		d := r.slice
		if r.tier.ScaledProtection {
			d = max(d, tuning.protection*r.restartCost(keepsLanes), retryProtection(r.spec, r.lost, r.estimate-r.done))
		}
		return r.limitProtection(reservation.After(r.ready.UnixNano(), d), tuning.maxWait)
	}
	r.protection = protection{until(false), until(true)}
}

// limitProtection ends a protection at most some time after the run's start, unless its tier sets a fixed one.
func (r *run) limitProtection(until int64, limit time.Duration) int64 {
	until = min(until, r.began.Add(limit).UnixNano())
	if r.tier.ScaledProtection {
		return until
	}
	return max(until, reservation.After(r.ready.UnixNano(), r.tier.Protected))
}

// retryProtection is twice the run time that a preemption destroyed, so that a gang of minutes eventually
// ends or saves. A gang that needs longer than any protection lasts gets none.
func retryProtection(s *gang.Spec, lost, remaining time.Duration) time.Duration {
	if max(lost, timeToProgress(s, remaining)) >= tuning.maxWait {
		return 0
	}
	return tuning.protection * lost
}

// timeToProgress is how long a gang must run until it ends or takes a periodic checkpoint.
func timeToProgress(s *gang.Spec, remaining time.Duration) time.Duration {
	if c := s.Checkpoint; c != nil && c.Every > 0 {
		return min(remaining, c.Every)
	}
	return remaining
}

// protectedUntil is when a tier's gangs may preempt the run. That leaves time for a save within the tier's maxWait.
func (r *run) protectedUntil(from *tier, keepsLanes bool) int64 {
	until := r.protection.until
	if keepsLanes {
		until = r.protection.sameLanesUntil
	}
	limit := from.maxWait()
	if r.spec.Checkpoint != nil && r.saveTime() <= min(limit, from.longestGrace()) {
		limit -= r.saveTime()
	}
	return r.limitProtection(until, limit)
}

// protectedFrom reports whether a tier's gangs cannot preempt the run at a time, whatever their model.
func (r *run) protectedFrom(t *tier, at int64) bool {
	return r.protection.sameLanesUntil > at && r.protectedUntil(t, true) > at
}

// timeAt converts Unix nanoseconds to the zone of the engine's clock.
func (e *Engine) timeAt(nanos int64) time.Time { return time.Unix(0, nanos).In(e.now.Location()) }

// runGroup is a tier's runs in one pool that higher tiers may preempt, now or later.
type runGroup struct {
	tier *tier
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
	if r.protect(); r.spec.Pinned {
		return
	}
	at, found := t.findGroup(r)
	if !found {
		t.groups = slices.Insert(t.groups, at, &runGroup{tier: t, pool: r.shape.pool(&r.size)})
	}
	g := t.groups[at]
	at, _ = slices.BinarySearchFunc(g.runs, r, byProtection)
	g.runs = slices.Insert(g.runs, at, r)
}

func (t *tier) removeRun(r *run) {
	if r.spec.Pinned {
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
	if r.spec.Checkpoint != nil {
		return startup + min(r.saveTime(), r.tier.Grace) // a longer save is not worth it this early
	}
	return startup
}

// startProtectedUntil is how long a tier's gangs wait for a first step that is overdue.
func (r *run) startProtectedUntil(from *tier) time.Time { return r.began.Add(from.maxWait()) }

// starting reports whether a run's first step is overdue.
func (r *run) starting(c *Config, now time.Time) bool {
	return c.ConfirmsStarts && r.unconfirmed && !now.Before(r.ready)
}

// saveTime is how long a run with checkpoints takes to save on demand.
func (r *run) saveTime() time.Duration { return max(r.spec.Checkpoint.Cost, r.saveCost) }

// unhurriedGrace is the time to save for a reclaim or a move, which can wait for a slow save.
func (r *run) unhurriedGrace() time.Duration { return 2*r.saveTime() + time.Minute }

// halt is a way to stop a run.
type halt struct {
	mode Mode
	// wasted is the run time that it loses, or spends saving. grace is the time that it gets.
	wasted, grace time.Duration
}

// haltFor returns the cheapest way to stop a run for a gang of a tier. An optional stop can wait for a slow save.
// Other stops wait beyond the tier's grace if far more would be lost, or if the last attempt was lost too.
func (r *run) haltFor(t *tier, optional bool, now time.Time, policy Policy) halt {
	hard := halt{Hard, r.unsaved(now), t.grace()}
	if !policy.checkpoints(r.spec) {
		return hard
	}
	saves := halt{Graceful, r.saveTime(), t.grace()}
	if optional {
		saves.grace = max(saves.grace, r.unhurriedGrace())
	} else if r.lost > 0 || hard.wasted/tuning.lossPerSave >= saves.wasted {
		saves.grace = max(saves.grace, min(2*saves.wasted, t.longestGrace()))
	}
	if saves.wasted > min(saves.grace, hard.wasted) {
		return hard
	}
	return saves
}

// takes is the time until the run's GPUs are free.
func (h halt) takes() time.Duration { return h.wasted * time.Duration(btoi(h.mode == Graceful)) }
