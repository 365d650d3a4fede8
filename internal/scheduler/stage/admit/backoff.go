package admit

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// backsOff reports whether a gang waits after a failure, or for a restart to be worthwhile.
func backsOff(e *state.Engine, pending *state.Pending) bool {
	return e.Now.Before(pending.NotBefore) || pending.Displaced.Payback > 0 && e.Now.Before(RestartsAt(e, pending))
}

// Payback returns how long a preempted run's next attempt must last for the restart to be worthwhile. By then the
// attempt has worked for as long as the restart took.
func Payback(r *state.Run) time.Duration {
	if r.Spec.Checkpoint == nil {
		return 2 * r.Shape.Load
	}
	return 2 * r.RestartCost()
}

// backsOffUntil returns the latest end of a gang's back-off, so that it makes progress however often it is preempted.
func backsOffUntil(pending *state.Pending) time.Time { return pending.Submitted.Add(MaxPayback) }

// RestartsAt returns when a preempted gang may use the free GPUs again. The time is zero or in the past if it is not
// backing off.
func RestartsAt(e *state.Engine, pending *state.Pending) time.Time {
	if pending.Displaced.Payback == 0 || e.ReservedNodes(pending.Spec.Tenant) > 0 {
		return time.Time{}
	}
	gpus := pending.FewestGPUs()
	rules := entitlement.Of(e)
	if gpus > e.Cluster.GPUs(cluster.Free) || rules.WithinGuarantee(pending, gpus) || float64(gpus) <= rules.Shortfall(pending.Tier) {
		return time.Time{}
	}
	return state.Earlier(ContestedUntil(e, pending.Tier, gpus, pending.Displaced.Payback), backsOffUntil(pending))
}

// PruneDisplaced removes the gangs from q.Displaced whose displacement no longer delays them.
func PruneDisplaced(q *state.Queue, now time.Time) {
	q.Displaced = slices.DeleteFunc(q.Displaced, func(pending *state.Pending) bool {
		if !now.Before(pending.Displaced.PreemptsFrom) {
			pending.Displaced.PreemptsFrom = time.Time{}
		}
		if pending.Displaced.Payback > 0 && !now.Before(backsOffUntil(pending)) {
			pending.Displaced.Payback = 0
			pending.InvalidateWaitReason()
		}
		return !pending.Displaced.Matters()
	})
}

// ExplainBackoff describes the wait code backoff.
func ExplainBackoff(e *state.Engine, pending *state.Pending, now time.Time) string {
	if at := RestartsAt(e, pending); at.After(state.Later(e.Now, pending.NotBefore)) {
		return fmt.Sprintf("higher tiers have lately needed the free GPUs too often for a restart to pay off; it restarts in %s if they stop, and in %s at the latest",
			state.TimeUntil(at, now), state.TimeUntil(backsOffUntil(pending), now))
	}
	return fmt.Sprintf("backing off for %s", state.TimeUntil(pending.NotBefore, now))
}
