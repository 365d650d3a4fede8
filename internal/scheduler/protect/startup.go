package protect

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/state"
)

const explainStartup = "started too recently to be preempted"

// protectedRestarts sets the default protection. A run is protected for that many times
// its restart cost, or times the run time that it last lost.
const protectedRestarts = 2

// SetProtection computes how long a new run is protected from preemption. The time counts from the first step, so
// that a model load is not interrupted.
func SetProtection(r *state.Run) {
	until := func(keepsLanes bool) int64 {
		d := r.Slice
		if r.Tier.ScaledProtection {
			d = max(d, protectedRestarts*restartCost(r, keepsLanes), retryProtection(r.Spec, r.Lost, r.Estimate-r.Done))
		}
		return limitProtection(r, reservation.After(r.Ready.UnixNano(), d), contract.MaxWait)
	}
	r.Protection = state.Protection{Until: until(false), SameLanesUntil: until(true)}
}

// UpdateProtection recomputes a run's protection and reindexes the run. Call it after a change to the run's first
// step, its tier or its model's load time.
func UpdateProtection(r *state.Run) {
	r.Tier.RemoveRun(r)
	SetProtection(r)
	r.Tier.AddRun(r)
}

// restartCost returns the time that a save takes, plus the time that this attempt would take to start again on its nodes.
func restartCost(r *state.Run, keepsLanes bool) time.Duration {
	startup := r.LocalStartup()
	if r.Cold && keepsLanes {
		startup = max(0, startup-r.Shape.Load)
	}
	if r.Spec.Checkpoint != nil {
		// So early in a run, a save that takes longer than the grace is not worthwhile.
		return startup + min(r.SaveTime(), r.Tier.Grace)
	}
	return startup
}

// limitProtection caps a protection at limit after the run claimed its GPUs. A tier's fixed protection is never shortened.
func limitProtection(r *state.Run, until int64, limit time.Duration) int64 {
	until = min(until, r.ClaimedAt().Add(limit).UnixNano())
	if r.Tier.ScaledProtection {
		return until
	}
	return max(until, reservation.After(r.Ready.UnixNano(), r.Tier.Protected))
}

// retryProtection returns twice the run time that a preemption destroyed, so that a gang that runs for minutes
// eventually ends or saves. It returns 0 for a gang that needs longer than any protection lasts.
func retryProtection(s *gang.Spec, lost, remaining time.Duration) time.Duration {
	if max(lost, timeToProgress(s, remaining)) >= contract.MaxWait {
		return 0
	}
	return protectedRestarts * lost
}

// timeToProgress returns how long a gang must run until it ends or takes a periodic checkpoint.
func timeToProgress(s *gang.Spec, remaining time.Duration) time.Duration {
	if c := s.Checkpoint; c != nil && c.Every > 0 {
		return min(remaining, c.Every)
	}
	return remaining
}

// leastLoss is the minimum run time that an attempt without saved progress counts as having lost.
const leastLoss = 15 * time.Second

// LostBy returns the new Gang.Lost of a gang that is requeued after run r.
func LostBy(r *state.Run, g contract.Gang, now time.Time) time.Duration {
	// Some programs write a checkpoint at every start. A save therefore does not count as progress if the run did not
	// report it, and it fell in both the first minute and the first half of the run.
	startupOnly := r.Saved == r.Done && g.Done-r.Done < time.Minute && r.TimeRunning(now) > 2*(g.Done-r.Done)
	switch {
	case g.Done > r.Done && !startupOnly:
		return g.Lost
	case !r.Stop.Displaces():
		return max(g.Lost, r.Lost)
	}
	return max(g.Lost, r.Lost, r.TimeRunning(now), leastLoss)
}

// ProtectedUntil returns when a tier's gangs may preempt the run, in Unix nanoseconds. It leaves time for a save
// within the tier's MaxWait.
func ProtectedUntil(r *state.Run, from *state.Tier, keepsLanes bool) int64 {
	until := r.Protection.Until
	if keepsLanes {
		until = r.Protection.SameLanesUntil
	}
	limit := MaxWait(from)
	if r.Spec.Checkpoint != nil && r.SaveTime() <= min(limit, longestGrace(from)) {
		limit -= r.SaveTime()
	}
	return limitProtection(r, until, limit)
}

// ProtectedFrom reports whether a tier's gangs cannot preempt the run at a time, whatever their model.
func ProtectedFrom(r *state.Run, t *state.Tier, at int64) bool {
	return r.Protection.SameLanesUntil > at && ProtectedUntil(r, t, true) > at
}

// StartProtectedUntil returns when a tier's gangs stop waiting for a run's overdue first step, and may preempt the run.
func StartProtectedUntil(r *state.Run, from *state.Tier) time.Time {
	return r.ClaimedAt().Add(MaxWait(from))
}
