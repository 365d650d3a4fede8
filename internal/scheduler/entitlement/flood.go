package entitlement

import (
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// floodShare is the share of the cluster up to which a tier may pass a flood above it.
const floodShare = 0.25

// flooded reports whether the organizations and tenants that queue in higher tiers, and are heavier
// than the gang's own, would leave less than floodShare of the cluster.
func (en Rules) flooded(w *state.Pending) bool {
	wanted := make(map[*fairshare.Account]int)
	for _, higher := range en.Engine.Tiers[:w.Tier.Rank] {
		var grants fairshare.Grants
		for _, l := range higher.Lines {
			if l.GPUs > 0 && l.Tenant.Heavier(w.Tenant) {
				wanted[l.Tenant.Against(w.Tenant)] += Demand(l, &grants)
			}
		}
	}
	left := en.Engine.Capacity()
	for t, gpus := range wanted {
		left -= t.Running + gpus
	}
	return float64(left) < floodShare*float64(en.Engine.Capacity())
}

// Demand is the GPUs that a line requests, as far as the quotas allow. The lines of a tier share
// grants, because several may count against one organization's quota.
func Demand(l *state.Line, grants *fairshare.Grants) int {
	gpus := l.GPUs
	if t := l.Tenant; t.MaxGPUs > 0 {
		gpus = max(0, min(gpus, t.MaxGPUs-t.Running))
	}
	return grants.Take(l.Tenant.Parent(), gpus)
}
