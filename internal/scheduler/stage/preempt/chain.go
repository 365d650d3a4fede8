package preempt

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// If a preemptor is expected to run for at most briefRun, its victim waits for it to end rather than preempt another gang.
const briefRun = contract.DefaultEstimate

// causesCascade reports whether a victim would itself preempt another gang, because the preemptor runs too long to wait for.
func causesCascade(c *protect.Claim, v *protect.Victim) bool {
	if c.Gang.MinRunTime <= briefRun || v.Ground >= protect.ByLoan {
		return false
	}
	return slices.ContainsFunc(c.Engine.Tiers, func(t *state.Tier) bool { return t.RunningGPUs > 0 && slices.Contains(v.Tier.Preempts, t.Name) })
}

// displacementOf returns the displacement of a victim whose preemptor is expected to finish at end.
func displacementOf(e *state.Engine, v *protect.Victim, end time.Time) (d state.Displacement) {
	if runs := end.Sub(e.Now); runs <= briefRun {
		d.PreemptsFrom = e.Now.Add(min(2*runs, briefRun)) // Allow twice the time, because the estimate may be too low.
	}
	if v.Ground == protect.ByTier {
		d.Payback = admit.Payback(v.Run)
	}
	return d
}
