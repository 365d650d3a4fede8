package entitlement

import (
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// WithinGuarantee reports whether a gang's tenant or organization stays within its guarantee with gpus additional GPUs.
func (rules Rules) WithinGuarantee(pending *state.Pending, gpus int) bool {
	if pending.Plan != nil { // The accounts already include the plan's GPUs.
		gpus -= pending.Plan.AddedGPUs
	}
	return rules.Guarantees(pending.Tenant, pending.Tier, gpus)
}

// Guarantees reports whether Covers is true for a tenant or its organization.
func (rules Rules) Guarantees(tenant *fairshare.Account, t *state.Tier, gpus int) bool {
	return tenant.Top().Guarantee() > 0 && (rules.Covers(tenant, t, gpus) || rules.Covers(tenant.Top(), t, gpus))
}

// Covers reports whether an account's guarantee covers gpus additional GPUs in a tier. The account's preemptible runs
// in lower tiers do not count.
func (rules Rules) Covers(a *fairshare.Account, t *state.Tier, gpus int) bool {
	if a.Guarantee() < max(1, a.Planned+gpus) || rules.Engine.Config.Policy.Arrival {
		return false
	}
	if a.Covers(gpus) {
		return true
	}
	h := HoldingsOf(rules.Engine, a)
	return a.Covers(gpus + h.GPUsDownTo(t) - h.GPUsDownTo(nil))
}
