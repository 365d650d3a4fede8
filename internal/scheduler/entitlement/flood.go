package entitlement

import (
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// floodShare is the fraction of the cluster that a tier may take ahead of a flood. A flood is a lasting backlog in
// higher tiers.
const floodShare = 0.25

// flooded reports whether heavier accounts would leave less than floodShare of the cluster if their gangs in higher
// tiers all started. An account is heavier if it has higher usage than the pending gang's account.
func (rules Rules) flooded(pending *state.Pending) bool {
	wanted := make(map[*fairshare.Account]int)
	for _, higher := range rules.Engine.Tiers[:pending.Tier.Index] {
		var grants fairshare.Grants
		for _, l := range higher.TenantLines {
			if l.RequestedGPUs > 0 && l.Tenant.Heavier(pending.Tenant) {
				wanted[l.Tenant.AccountAgainst(pending.Tenant)] += RequestedWithinQuota(l, &grants)
			}
		}
	}
	left := rules.Engine.Capacity()
	for t, gpus := range wanted {
		left -= t.Running + gpus
	}
	return float64(left) < floodShare*float64(rules.Engine.Capacity())
}

// RequestedWithinQuota returns the GPUs that one tenant's gangs in a tier request, limited by the quotas. Pass the
// same grants for all of a tier's tenants, because several may count against one organization's quota.
func RequestedWithinQuota(l *state.TenantLine, grants *fairshare.Grants) int {
	gpus := l.RequestedGPUs
	if t := l.Tenant; t.MaxGPUs > 0 {
		gpus = max(0, min(gpus, t.MaxGPUs-t.Running))
	}
	return grants.Grant(l.Tenant.Parent(), gpus)
}
