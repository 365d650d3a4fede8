package protect

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Only a gang's owner can put its work at risk. A gang that takes GPUs which another gang expects, and then runs for
// too long, is stopped. If its owner gave no estimate, it is therefore assumed to run for as long as it possibly can
// (AssumedRun). The one exception is a trial run, which is stopped before it has much to lose (state.Pending.MayTry).

// AssumedRun returns the run time that other gangs must allow for if a gang's owner gave no estimate, and 0 otherwise.
// That is the gang's max_run, or contract.MaxEstimate if it has none. A gang that saves can yield sooner, after its
// minimum run.
func AssumedRun(c *contract.Config, pending *state.Pending) time.Duration {
	if !c.Displaces() {
		return 0
	}
	run := contract.UnestimatedRun(pending.Spec)
	if run > 0 && CanBeReclaimed(c, pending) {
		return min(run, max(MinRun(c, PendingRestartCost(pending)), pending.Tier.Protected))
	}
	return run
}

// BackfillRun returns the run time, besides its estimate, that a gang must have before a reservation in order to
// backfill on it. A short learned estimate is enough, because it earns a trial run. The default estimate is not.
func BackfillRun(c *contract.Config, pending *state.Pending) time.Duration {
	run := AssumedRun(c, pending)
	if run > 0 && pending.Spec.LearnedEstimate && pending.MayTry() {
		return 0
	}
	return run
}
