package protect

import (
	"time"

	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/state"
)

const (
	explainShare  = "has an owner that is not above its fair share, or whose turn is not over"
	explainNoTurn = "has an owner that would fall below its fair share, and this gang has neither checkpoints nor an estimate or max_run of up to four hours, so it gets a turn only once its tenant is owed its whole run"
)

// protectFairShare applies the fair-share rule between two owners (tenants or organizations) in one tier.
//
// A gang within its owner's share may take GPUs from an owner that is above its share. Any other gang must leave the
// run's owner at least as many GPUs per unit of weight as its own owner will have. This comparison includes both
// owners' debts, so gangs that cannot run side by side take turns.
func (c *Claim) protectFairShare(v *Verdict, r *state.Run) {
	e := c.Engine
	gangOwner := c.Gang.Tenant.AccountAgainst(r.Tenant)
	runOwner := r.Tenant.AccountAgainst(c.Gang.Tenant)
	s := entitlement.StandingIn(e, r.Tier, r.Spec.GPU)
	gangOwnerGPUs := float64(s.Held(gangOwner))
	runOwnerGPUs := float64(s.Held(runOwner))
	victimGPUs := float64(r.MinGPUsLost() + r.Surcharge())
	wanted := float64(c.GPUs + entitlement.SurchargeOf(e, c.Gang))
	key := budgetKey{ganginfo.ProtectedFairShare, runOwner, r.Tier, r.Spec.GPU}
	takesTurns := MayTakeTurn(e, c.Gang)

	const rounding = 1e-6
	excess := runOwnerGPUs - s.FairGPUs[runOwner] + rounding
	owesNothing := takesTurns && gangOwner.Bias() <= 0
	if owesNothing && gangOwnerGPUs+wanted <= s.FairGPUs[gangOwner]+rounding && excess >= 1 {
		v.draw(ganginfo.ProtectedFairShare, preemption.Draw{From: c.budget(key, func() float64 { return excess }), GPUs: victimGPUs, MinRemaining: 1})
		return
	}
	// A short gang may run first. Its tenant repays the debt afterwards.
	if owesNothing && gangOwnerGPUs == 0 && c.isShort() {
		return
	}

	gangOwnerBias, runOwnerBias := gangOwner.Bias(), runOwner.Bias()
	if !takesTurns {
		gangOwnerBias = max(0, gangOwnerBias)
		runOwnerBias = min(0, runOwnerBias)
	}
	ratio := runOwner.Weight / gangOwner.Weight
	lead := c.budget(key, func() float64 { return runOwnerGPUs + runOwnerBias - ratio*(gangOwnerGPUs+gangOwnerBias) })
	// The free GPUs that the gang takes do not count against it.
	free := e.Cluster.Root().GPUs(cluster.Free, r.GPU) * btoi(!c.AtQuota && runOwner.Surcharge == 0)
	gain := min(wanted, max(victimGPUs, wanted-float64(free)))
	v.draw(ganginfo.ProtectedFairShare, preemption.Draw{From: lead, GPUs: victimGPUs, MinRemaining: victimGPUs + ratio*gain})
}

// MayTakeTurn reports whether a gang may take a turn on another tenant's GPUs. It may if it would give them back, by
// checkpointing or by ending within hours. It also may if its tenant is already owed all the GPU time that the gang
// needs.
func MayTakeTurn(e *state.Engine, pending *state.Pending) bool {
	if CanBeReclaimed(&e.Config, pending) {
		return true
	}
	run := turnRun(&e.Config, pending)
	owed := -pending.Tenant.Debt().GPUSeconds >= float64(pending.FewestGPUs())*run.Seconds()
	return !pending.Spec.Pinned && (owed || run <= contract.LongestTurn+contract.MaxWait)
}

// unknownTurn is the run time that is assumed for the turn of a gang that could run indefinitely. It is finite so
// that such a gang does not wait forever.
const unknownTurn = 7 * 24 * time.Hour

// turnRun returns how long a gang would keep the GPUs of a turn. Unlike backfill, a turn can be a trial run on the
// default estimate. Otherwise a command of one minute could wait for weeks behind another tenant's training.
func turnRun(c *contract.Config, pending *state.Pending) time.Duration {
	if pending.MayTry() {
		return pending.MinRunTime
	}
	return max(pending.MinRunTime, min(AssumedRun(c, pending), unknownTurn))
}
