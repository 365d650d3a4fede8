package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// An organization's leader is its first blocked gang within a guarantee. Leaders take their turns before all other
// gangs, the longest waiting first, and always reserve GPUs. A leader's wait therefore does not depend on the
// estimate, tier or share of any other gang.
//
// docs/internals/scheduling.md states the bound, (n+1)*H, where H is the longest that a gang can hold GPUs. After one
// H, the runs that preceded the leader have ended, so backfill on its GPUs stops (mustClose). After a second H, those
// GPUs are free. Each of the other n-1 organizations may have waited longer, and take them first for one more H.
//
// max_run limits every run, whatever lets it keep its GPUs: a higher tier, preemptible = false, protection, a slice
// or a false estimate. H also includes the startup, the save for a resize and the final save. Each save takes up to
// checkpoint.cost, which policy limits to max_run.

// serveOrganizations gives each organization's guaranteed gangs their turns, until one is blocked.
func (p driver) serveOrganizations() {
	q := p.Engine.Queue
	o := p.Order
	if len(q.OrgLeaders) == 0 && !slices.ContainsFunc(p.Engine.Ledger.Organizations(), order.AwaitsGuarantee) {
		return
	}
	previous := q.OrgLeaders
	blocked := make(map[*fairshare.Account]bool)
	q.OrgLeaders = nil
	lead := func(w *state.Pending) bool {
		org := w.Tenant.Parent()
		eligible := w.Queued() && org != nil && !blocked[org] && p.Head == nil && o.Remains(w) && o.WithinGuarantee(w, contract.Smallest(w.Spec))
		if !eligible || !p.turn(o.Take(w), state.ByGuarantee) {
			w.OrgLeaderSince = time.Time{}
			return false
		}
		q.OrgLeaders = append(q.OrgLeaders, w)
		blocked[org] = true
		return true
	}
	slices.SortFunc(previous, order.ByLeadership)
	for _, w := range previous {
		lead(w)
	}
	for w := o.NextOrgLeader(blocked); w != nil && p.Head == nil; w = o.NextOrgLeader(blocked) {
		w.OrgLeaderSince = p.Engine.Now
		if lead(w) && !slices.IsSortedFunc(q.OrgLeaders, order.ByLeadership) {
			p.Repeat = true
		}
	}
}
