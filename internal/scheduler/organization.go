package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// An organization's leader is its first blocked gang within a guarantee. Leaders take their turns
// before all other gangs, the longest waiting first, and always reserve GPUs. The time until one
// starts therefore depends on no estimate, tier or share of another gang.
//
// docs/internals/scheduling.md states the bound, (n+1)*H, where H is the longest that a gang can
// hold GPUs. After one H, the runs that preceded the leader have ended, so backfill on its GPUs
// stops (mustClose). After another, those GPUs are free. Each of the other n-1 organizations may
// have waited longer, and take them first for one more H. Every way for a run to keep its GPUs
// ends with max_run: a higher tier, preemptible = false, protection, a slice or a false estimate.
// H includes the startup and the saves for a resize and at the end, each up to checkpoint.cost,
// which policy limits to max_run.

// serveOrganizations gives each organization's guaranteed gangs their turns, until one is blocked.
func (p *pass) serveOrganizations() {
	q, o := p.e.queue, p.order
	if len(q.orgLeaders) == 0 && !slices.ContainsFunc(p.e.ledger.Organizations(), awaitsGuarantee) {
		return
	}
	previous, blocked := q.orgLeaders, make(map[*fairshare.Account]bool)
	q.orgLeaders = nil
	lead := func(w *pending) bool {
		org := w.tenant.Parent()
		eligible := w.queued() && org != nil && !blocked[org] && p.head == nil && o.remains(w) && o.withinGuarantee(w, smallest(w.Spec))
		if !eligible || !p.turn(o.take(w), byGuarantee) {
			w.orgLeaderSince = time.Time{}
			return false
		}
		q.orgLeaders, blocked[org] = append(q.orgLeaders, w), true
		return true
	}
	slices.SortFunc(previous, byLeadership)
	for _, w := range previous {
		lead(w)
	}
	for w := o.nextOrgLeader(blocked); w != nil && p.head == nil; w = o.nextOrgLeader(blocked) {
		if w.orgLeaderSince = p.e.now; lead(w) && !slices.IsSortedFunc(q.orgLeaders, byLeadership) {
			p.repeat = true
		}
	}
}

func awaitsGuarantee(org *fairshare.Account) bool { return org.Guarantee() > 0 && org.Waiting > 0 }

func byLeadership(a, b *pending) int {
	return cmp.Or(a.orgLeaderSince.Compare(b.orgLeaderSince), bySeq(a, b))
}

func (w *pending) leadsOrganization() bool { return !w.orgLeaderSince.IsZero() }

// nextOrgLeader returns the first guaranteed gang of the organizations that are not blocked.
// Tenants' own guarantees go first, or the rest of the organization could use them up.
func (o *ordering) nextOrgLeader(blocked map[*fairshare.Account]bool) *pending {
	for _, level := range []func(*fairshare.Account) *fairshare.Account{func(t *fairshare.Account) *fairshare.Account { return t }, (*fairshare.Account).Parent} {
		for _, t := range o.e.tiers {
			w := o.firstAmong(t, func(l *line) *pending {
				if org := l.tenant.Parent(); org == nil || blocked[org] || !o.covers(level(l.tenant), t, 1) {
					return nil
				}
				return o.firstIn(l, func(w *pending) bool { return o.covers(level(l.tenant), t, smallest(w.Spec)) })
			})
			if w != nil && !o.e.cfg.Policy.Arrival {
				return w
			}
		}
	}
	return nil
}

// insistsAt is when an organization's leader stops waiting for warm lanes, whose release is only an estimate.
func (w *pending) insistsAt() time.Time { return w.orgLeaderSince.Add(tuning.patience * w.shape.load) }

// forgetOvertaking follows a change of organizations. Backfill by a tenant that has left a gang's
// organization is no longer in that organization's usage, so there is nothing to leave out.
func (e *Engine) forgetOvertaking() {
	for _, r := range e.runs.byEnd {
		if len(r.overtook) == 0 {
			continue
		}
		gpus := r.heldGPUs()
		r.overtook = slices.DeleteFunc(r.overtook, func(w *pending) bool {
			left := w.queued() && w.tenant.Top() != r.tenant.Top()
			w.passed -= gpus * btoi(left)
			return left
		})
		r.tenant.AddBackfilled(-gpus * btoi(len(r.overtook) == 0))
	}
}
