package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// An organization's head is its first blocked gang within a guarantee. A pass evaluates the heads before all other
// gangs, the longest waiting first, and they always reserve GPUs. A head's wait therefore does not depend on the
// estimate, tier or share of any other gang.
//
// docs/internals/scheduling.md states the bound on that wait, (n+1)*H. Here n is the number of organizations with a
// guarantee, and H is the longest that a gang can hold GPUs. After one H, the runs that preceded the head have ended,
// so backfill on its GPUs stops (mustClose in package reserve). After a second H, those GPUs are free. Each of the
// other n-1 organizations may have waited longer, and may take the GPUs first for one more H.
//
// max_run limits every run, even one that keeps its GPUs through a higher tier, preemptible = false, a protection or
// a false estimate. H also includes the startup, the save for a resize and the final save. Each save takes up to
// checkpoint.cost, which package policy limits to max_run.

// evaluateOrganizations evaluates each organization's gangs within a guarantee, until one of them is blocked. That
// gang becomes the organization's head.
func (p passRunner) evaluateOrganizations() {
	q := p.Engine.Queue
	o := p.Order
	if len(q.OrgHeads) == 0 && !slices.ContainsFunc(p.Engine.Ledger.Organizations(), order.AwaitsGuarantee) {
		return
	}
	previous := q.OrgHeads
	blocked := make(map[*fairshare.Account]bool)
	q.OrgHeads = nil
	tryAsHead := func(pending *state.Pending) bool {
		org := pending.Tenant.Parent()
		eligible := pending.Queued() && org != nil && !blocked[org] && p.BlocksAll == nil && o.Remains(pending) && o.WithinGuarantee(pending, contract.FewestGPUs(pending.Spec))
		if !eligible || !p.evaluate(o.Take(pending), state.ByGuarantee) {
			pending.OrgHeadSince = time.Time{}
			return false
		}
		q.OrgHeads = append(q.OrgHeads, pending)
		blocked[org] = true
		return true
	}
	slices.SortFunc(previous, order.ByOrgHeadSince)
	for _, pending := range previous {
		tryAsHead(pending)
	}
	for pending := o.NextOrgHead(blocked); pending != nil && p.BlocksAll == nil; pending = o.NextOrgHead(blocked) {
		pending.OrgHeadSince = p.Engine.Now
		becameHead := tryAsHead(pending)
		if becameHead && !slices.IsSortedFunc(q.OrgHeads, order.ByOrgHeadSince) {
			p.Repeat = true
		}
	}
}
