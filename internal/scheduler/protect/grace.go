package protect

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// A scaled grace period is extended if a hard stop would lose lossPerSave times as much run time as a save takes.
// HaltFor has the other cases. The factor is 2 because both the victim and its preemptor wait for the save.
const lossPerSave = 2

// MaxWait returns the longest that a tier's gangs wait for a victim's protection and its save together.
func MaxWait(t *state.Tier) time.Duration {
	return min(contract.MaxWait, cmp.Or(t.TargetWait, contract.MaxWait))
}

// Grace returns the time that a tier gives every victim to save.
func Grace(t *state.Tier) time.Duration { return min(t.Grace, cmp.Or(t.TargetWait, t.Grace)) }

// longestGrace returns the time that a tier gives a victim that would otherwise lose a lot of work.
func longestGrace(t *state.Tier) time.Duration {
	if t.ScaledGrace {
		return max(Grace(t), MaxWait(t))
	}
	return Grace(t)
}

// OptionalStopGrace returns the grace period for a reclaim or a move, which can wait for a slow save.
func OptionalStopGrace(r *state.Run) time.Duration { return stopGraceFor(r.SaveTime()) }

func stopGraceFor(save time.Duration) time.Duration { return 2*save + time.Minute }

// Halt describes how a run is stopped, and what that costs.
type Halt struct {
	Mode contract.Mode
	// Wasted is the run time that the run loses or spends saving. Grace is its grace period.
	Wasted, Grace time.Duration
}

// HaltFor returns the cheapest way to stop a run for a gang of tier t. An optional stop can wait for a slow save.
// Another stop waits beyond the tier's grace in two cases: a hard stop would lose much more time, or the run's last
// attempt also lost its work.
func HaltFor(r *state.Run, t *state.Tier, optional bool, now time.Time, policy contract.Policy) Halt {
	hard := Halt{contract.Hard, r.UnsavedTime(now), Grace(t)}
	if !policy.Checkpoints(r.Spec) {
		return hard
	}
	graceful := Halt{contract.Graceful, r.SaveTime(), Grace(t)}
	if optional {
		graceful.Grace = max(graceful.Grace, OptionalStopGrace(r))
	} else if r.Lost > 0 || hard.Wasted/lossPerSave >= graceful.Wasted {
		graceful.Grace = max(graceful.Grace, min(2*graceful.Wasted, longestGrace(t)))
	}
	if graceful.Wasted > min(graceful.Grace, hard.Wasted) {
		return hard
	}
	return graceful
}

// Duration returns the time until the run's GPUs are free.
func (h Halt) Duration() time.Duration {
	return h.Wasted * time.Duration(btoi(h.Mode == contract.Graceful))
}
