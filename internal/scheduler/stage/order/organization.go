package order

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// AwaitsGuarantee reports whether an organization has a guarantee and pending gangs.
func AwaitsGuarantee(org *fairshare.Account) bool { return org.Guarantee() > 0 && org.Waiting > 0 }

// ByOrgHeadSince orders the organizations' heads, the longest waiting first.
func ByOrgHeadSince(a, b *state.Pending) int {
	return cmp.Or(a.OrgHeadSince.Compare(b.OrgHeadSince), state.BySeq(a, b))
}

// NextOrgHead returns the first gang within a guarantee, among the organizations that are not blocked. Gangs within
// their tenant's own guarantee go first, because the rest of the organization could otherwise use up that guarantee.
func (o *Ordering) NextOrgHead(blocked map[*fairshare.Account]bool) *state.Pending {
	for _, accountOf := range []func(*fairshare.Account) *fairshare.Account{func(t *fairshare.Account) *fairshare.Account { return t }, (*fairshare.Account).Parent} {
		for _, t := range o.Engine.Tiers {
			pending := o.firstAmong(t, func(l *state.TenantLine) *state.Pending {
				if org := l.Tenant.Parent(); org == nil || blocked[org] || !o.Covers(accountOf(l.Tenant), t, 1) {
					return nil
				}
				return o.firstIn(l, func(pending *state.Pending) bool {
					return o.Covers(accountOf(l.Tenant), t, contract.FewestGPUs(pending.Spec))
				})
			})
			if pending != nil && !o.Engine.Config.Policy.Arrival {
				return pending
			}
		}
	}
	return nil
}

// DropStaleOvertaking updates Run.Overtook after organizations are reconfigured. SortKeyOf subtracts the GPUs of
// overtaking runs from an organization's usage. Once a run's tenant has left the organization, that usage no longer
// includes the run, so its GPUs must not be subtracted.
func DropStaleOvertaking(e *state.Engine) {
	for _, r := range e.Runs.ByEnd {
		if len(r.Overtook) == 0 {
			continue
		}
		gpus := r.HeldGPUs()
		r.Overtook = slices.DeleteFunc(r.Overtook, func(pending *state.Pending) bool {
			left := pending.Queued() && pending.Tenant.Top() != r.Tenant.Top()
			pending.OvertakenByGPUs -= gpus * btoi(left)
			return left
		})
		r.Tenant.AddBackfilled(-gpus * btoi(len(r.Overtook) == 0))
	}
}
