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

// protection is when a run may be preempted, in Unix nanoseconds: by any gang, and by one
// that uses the same weights, so that the run would not lose its load.
type protection struct{ until, sameLanesUntil int64 }

func (r *run) protect() {
	until := func(keepsLanes bool) int64 {
		_, at := r.progressProtection(keepsLanes, false)
		return reservation.After(r.ready.UnixNano(), max(at.Sub(r.ready), r.slice))
	}
	r.protection = protection{until(false), until(true)}
}

// progressProtection holds against every gang. It counts from the first step, so that a load is never
// interrupted. By default it lasts twice as long as the run that a preemption destroyed, so every gang
// eventually advances, and one without checkpoints loses less than twice its run time.
// Against the owner, a borrower gets at most maxProtection, doubled for each loss beyond toleratedLosses.
func (r *run) progressProtection(keepsLanes, borrows bool) (gang.Protection, time.Time) {
	d := r.tier.Protected
	if r.tier.ScaledProtection {
		d = min(tuning.protection*r.restartCost(keepsLanes), tuning.maxProtection)
	}
	earned := r.tier.earnedBy(r.lost)
	if borrows {
		const maxDoublings = 20 // 30 years, which does not overflow
		earned = min(earned, tuning.maxProtection<<min(max(0, r.losses-tuning.toleratedLosses), maxDoublings))
	}
	if earned > d {
		return gang.ProtectedLostWork, r.ready.Add(earned)
	}
	return gang.ProtectedStartup, r.ready.Add(d)
}

// nearlyDone reports whether a run's known end is minutes away, and a gang of a tier would destroy hours of it.
func (r *run) nearlyDone(t *tier, now time.Time, policy Policy) bool {
	if !r.tier.ScaledProtection || r.ran(now) < tuning.maxDrain || r.overran(now) || r.guessed(now) {
		return false
	}
	return r.end.Sub(now) <= min(tuning.maxProtection, r.haltFor(t, byTier, now, policy).wasted/tuning.lossPerRemainder)
}

// earnedBy is the protection of a gang that has lost so much run time.
func (t *tier) earnedBy(lost time.Duration) time.Duration {
	return 2 * min(lost, maxEstimate/2) * time.Duration(btoi(t.ScaledProtection))
}

func (r *run) protectedUntil(keepsLanes bool) time.Time {
	if keepsLanes {
		return time.Unix(0, r.protection.sameLanesUntil).In(r.began.Location())
	}
	return time.Unix(0, r.protection.until).In(r.began.Location())
}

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

// starting reports whether a run's first step is overdue, so that its protection has no known end.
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

// haltFor returns the cheapest way to stop a run for a gang of a tier.
func (r *run) haltFor(t *tier, on ground, now time.Time, policy Policy) halt {
	hard := halt{Hard, r.unsaved(now), t.Grace}
	if !policy.checkpoints(r.spec) {
		return hard
	}
	saves := halt{Graceful, r.saveTime(), t.Grace}
	if on >= byMove {
		saves.grace = max(t.Grace, r.unhurriedGrace())
	} else if t.ScaledGrace && hard.wasted/tuning.lossPerSave >= saves.wasted {
		saves.grace = max(t.Grace, min(2*saves.wasted, tuning.maxGrace))
	}
	if saves.wasted > min(saves.grace, hard.wasted) {
		return hard
	}
	return saves
}

// takes is the time until the run's GPUs are free.
func (h halt) takes() time.Duration { return h.wasted * time.Duration(btoi(h.mode == Graceful)) }
