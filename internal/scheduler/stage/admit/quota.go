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
func QuotaExcess(w *state.Pending, a *fairshare.Account, gpus int) int {
	if a.MaxGPUs == 0 {
		return 0
	}
	if h := holdOn(w, a, gpus); h != nil && protect.Commitment(w.Tier.Holds.Config, w) > h.Window {
		gpus += h.Gang.FewestGPUs()
	}
	return a.Excess(gpus)
}

// ExceededQuota returns the account whose quota the gang would exceed at the given size, or nil.
func ExceededQuota(w *state.Pending, gpus int) *fairshare.Account {
	for a := w.Tenant; a != nil; a = a.Parent() {
		if QuotaExcess(w, a, gpus) > 0 {
			return a
		}
	}
	return nil
}

// OverQuota reports whether the gang would exceed the quota of its tenant or organization at every size.
func OverQuota(w *state.Pending) bool {
	return w.Tenant.Capped() && ExceededQuota(w, w.FewestGPUs()) != nil
}

// AllowedSizes lists the sizes that the quotas allow.
func AllowedSizes(w *state.Pending) []placement.Size {
	if !w.Tenant.Capped() {
		return w.Sizes
	}
	return slices.DeleteFunc(slices.Clone(w.Sizes), func(z placement.Size) bool { return ExceededQuota(w, z.GPUs()) != nil })
}

// mayFreeQuota reports whether a gang could get within its quotas by preemption. The excess must consist of runs that
// the gang may stop:
//   - its tenant's or organization's runs in lower tiers
//   - runs that hold GPUs on loan from the gang
//   - runs of other tenants in its organization that borrow its tenant's guarantee
func mayFreeQuota(e *state.Engine, w *state.Pending) bool {
	for a := w.Tenant; a != nil; a = a.Parent() {
		excess := QuotaExcess(w, a, w.FewestGPUs())
		if excess == 0 || a != w.Tenant && entitlement.Of(e).Covers(w.Tenant, w.Tier, w.FewestGPUs()) {
			continue
		}
		for rank, in := range entitlement.HoldingsOf(e, a) {
			excess -= (in.GPUs - in.Pinned) * btoi(in.GPUs > 0 && slices.Contains(w.Tier.Preempts, e.Tiers[rank].Name))
		}
		excess -= lentTo(e, a)[w.ID]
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
func QuotaSettled(e *state.Engine, w *state.Pending) bool {
	for a := w.Tenant; a != nil; a = a.Parent() {
		if excess := QuotaExcess(w, a, w.FewestGPUs()); excess > 0 && (a.Planned > 0 || a.Running-entitlement.HoldingsOf(e, a).DownTo(nil) >= excess) {
			return false
		}
	}
	return true
}

// AwaitsQuota reports whether victims still hold the quota that the plan's owner needs.
func AwaitsQuota(p *state.Plan) bool {
	return p.Tenant.Capped() && slices.ContainsFunc(p.Victims, func(v *state.Run) bool { return v.Held > 0 && v.Tenant.Top() == p.Tenant.Top() })
}

// ExplainQuota describes the wait code quota.
func ExplainQuota(w *state.Pending) string {
	kind := "tenant"
	a := cmp.Or(ExceededQuota(w, w.FewestGPUs()), w.Tenant.Top())
	if a != w.Tenant {
		kind = "organization"
	}
	detail := fmt.Sprintf("%s %s uses %d GPUs of its quota of %d (max_gpus)", kind, a.Name, a.Running, a.MaxGPUs)
	if a.Running+a.Planned+w.FewestGPUs() <= a.MaxGPUs {
		detail += ", and the rest is held for a gang ahead in the queue"
	}
	return detail
}
