package admit

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// QuotaExcess returns by how much the gang would exceed an account's quota at the given size.
func QuotaExcess(pending *state.Pending, a *fairshare.Account, gpus int) int {
	if a.MaxGPUs == 0 {
		return 0
	}
	if h := holdOn(pending, a, gpus); h != nil && protect.MinHoldTime(pending.Tier.QuotaHolds.Config, pending) > h.Window {
		gpus += h.Gang.FewestGPUs()
	}
	return a.Excess(gpus)
}

// ExceededQuota returns the account whose quota the gang would exceed at the given size, or nil.
func ExceededQuota(pending *state.Pending, gpus int) *fairshare.Account {
	for a := pending.Tenant; a != nil; a = a.Parent() {
		if QuotaExcess(pending, a, gpus) > 0 {
			return a
		}
	}
	return nil
}

// OverQuota reports whether the gang would exceed the quota of its tenant or organization at every size.
func OverQuota(pending *state.Pending) bool {
	return pending.Tenant.Capped() && ExceededQuota(pending, pending.FewestGPUs()) != nil
}

// AllowedSizes lists the sizes that the quotas allow.
func AllowedSizes(pending *state.Pending) []placement.Size {
	if !pending.Tenant.Capped() {
		return pending.Sizes
	}
	return slices.DeleteFunc(slices.Clone(pending.Sizes), func(size placement.Size) bool { return ExceededQuota(pending, size.GPUs()) != nil })
}

// mayFreeQuota reports whether a gang could get within its quotas by preemption. The excess must consist of runs that
// the gang may stop:
//   - its tenant's or organization's runs in lower tiers
//   - runs that hold GPUs on loan from the gang
//   - runs of other tenants in its organization that borrow its tenant's guarantee
func mayFreeQuota(e *state.Engine, pending *state.Pending) bool {
	for a := pending.Tenant; a != nil; a = a.Parent() {
		excess := QuotaExcess(pending, a, pending.FewestGPUs())
		if excess == 0 || a != pending.Tenant && entitlement.Of(e).Covers(pending.Tenant, pending.Tier, pending.FewestGPUs()) {
			continue
		}
		for tierIndex, held := range entitlement.HoldingsOf(e, a) {
			excess -= (held.GPUs - held.Pinned) * btoi(held.GPUs > 0 && slices.Contains(pending.Tier.Preempts, e.Tiers[tierIndex].Name))
		}
		excess -= lentTo(e, a)[pending.ID]
		if excess > 0 {
			return false
		}
	}
	return e.Config.Displaces()
}

var lentMemo = state.NewMemoMap[*fairshare.Account, map[gang.ID]int](state.UntilAllocation)

func lentTo(e *state.Engine, a *fairshare.Account) map[gang.ID]int {
	return lentMemo.Get(e, a, func() map[gang.ID]int { return countLent(e, a) })
}

// countLent counts the GPUs that an account's runs hold on loan from gangs of their own tier, by lender.
func countLent(e *state.Engine, a *fairshare.Account) map[gang.ID]int {
	lent := make(map[gang.ID]int)
	for r := range e.Runs.Of(a) {
		if lender := e.Queue.ByID[r.Loan.Lender]; lender != nil && r.Stop == nil && !lender.Tier.Outranks(r) {
			lent[lender.ID] += r.Size.GPUs()
		}
	}
	return lent
}

// MayPreemptForQuota reports whether a gang may preempt to free its quota. It is false while another such preemption
// is in progress, so that no release is counted twice. It is also false if the runs that are already stopping will
// free enough.
func MayPreemptForQuota(e *state.Engine, pending *state.Pending) bool {
	for a := pending.Tenant; a != nil; a = a.Parent() {
		if excess := QuotaExcess(pending, a, pending.FewestGPUs()); excess > 0 && (a.Planned > 0 || a.Running-entitlement.HoldingsOf(e, a).GPUsDownTo(nil) >= excess) {
			return false
		}
	}
	return true
}

// AwaitsQuota reports whether victims still hold the quota that the plan's owner needs.
func AwaitsQuota(p *state.Plan) bool {
	return p.Tenant.Capped() && slices.ContainsFunc(p.Victims, func(v *state.Run) bool { return v.HeldSeats > 0 && v.Tenant.Top() == p.Tenant.Top() })
}

// ExplainQuota describes the wait code quota.
func ExplainQuota(pending *state.Pending) string {
	kind := "tenant"
	a := cmp.Or(ExceededQuota(pending, pending.FewestGPUs()), pending.Tenant.Top())
	if a != pending.Tenant {
		kind = "organization"
	}
	detail := fmt.Sprintf("%s %s uses %d GPUs of its quota of %d (max_gpus)", kind, a.Name, a.Running, a.MaxGPUs)
	if a.Running+a.Planned+pending.FewestGPUs() <= a.MaxGPUs {
		detail += ", and the rest is held for a gang ahead in the queue"
	}
	return detail
}
