package protect

import (
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/state"
)

const explainGuarantee = "is within its owner's guarantee"

// borrowsGuarantee reports whether a run of another tenant holds GPUs that the gang is guaranteed.
func (c *Claim) borrowsGuarantee(r *state.Run) bool {
	pending := c.Gang
	return c.Guaranteed && r.Tenant != pending.Tenant && r.Tier.Priority <= pending.Tier.Priority && !c.ownsLower(r) &&
		entitlement.Of(c.Engine).Covers(pending.Tenant.AccountAgainst(r.Tenant), pending.Tier, c.GPUs)
}

// protectGuarantees protects a run unless its tenant and its organization each hold at least one GPU beyond their
// guarantee. It skips an account that the pending gang belongs to as well. If t is not nil, an account's GPUs beyond
// its guarantee are taken to be those in the tiers below t first.
func (c *Claim) protectGuarantees(v *Verdict, r *state.Run, t *state.Tier) {
	for a := r.Tenant; a != nil && !a.Includes(c.Gang.Tenant) && v.Ground != NoGround; a = a.Parent() {
		if a.Guarantee() == 0 || c.Engine.Config.Policy.Arrival {
			continue
		}
		// The run's surcharge for CPU and memory counts as borrowed GPUs too. That applies only if the pending gang
		// stays within its own guarantee with its surcharge included.
		gangOwner := c.Gang.Tenant.AccountAgainst(r.Tenant)
		surchargeWeight := btoi(v.Ground == AsOwner && a.Surcharge > 0 && gangOwner.Covers(c.GPUs+gangOwner.Surcharge+entitlement.SurchargeOf(c.Engine, c.Gang)))
		borrowed := c.budget(budgetKey{rule: ganginfo.ProtectedGuarantee, account: a, tier: t}, func() float64 {
			h := entitlement.HoldingsOf(c.Engine, a)
			return float64(h.GPUsDownTo(t) + surchargeWeight*h.Surcharge() - a.Guarantee())
		})
		v.draw(ganginfo.ProtectedGuarantee, preemption.Draw{From: borrowed, GPUs: float64(r.MinGPUsLost() + surchargeWeight*r.Surcharge()), MinRemaining: 1})
	}
}
