package entitlement

import (
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// WithinGuarantee reports whether a gang's tenant, or its organization, stays within its guarantee with so many GPUs more.
func (en Rules) WithinGuarantee(w *state.Pending, gpus int) bool {
	if w.Plan != nil { // the accounts already include it
		gpus -= w.Plan.More
	}
	return en.Guarantees(w.Tenant, w.Tier, gpus)
}

// Guarantees is Covers for a tenant or its organization.
func (en Rules) Guarantees(tenant *fairshare.Account, t *state.Tier, gpus int) bool {
	return tenant.Top().Guarantee() > 0 && (en.Covers(tenant, t, gpus) || en.Covers(tenant.Top(), t, gpus))
}

// Covers reports whether an account's guarantee has room for so many GPUs more in a tier. Its lower tiers do not count.
func (en Rules) Covers(a *fairshare.Account, t *state.Tier, gpus int) bool {
	if a.Guarantee() < max(1, a.Planned+gpus) || en.Engine.Config.Policy.Arrival {
		return false
	}
	if a.Covers(gpus) {
		return true
	}
	h := HoldingsOf(en.Engine, a)
	return a.Covers(gpus + h.DownTo(t) - h.DownTo(nil))
}
