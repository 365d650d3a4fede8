package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/reservation"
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

func awaitsGuarantee(org *fairshare.Account) bool { return org.Guaranteed > 0 && org.Waiting > 0 }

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
				if org := l.tenant.Parent(); org == nil || blocked[org] || !level(l.tenant).Covers(1) {
					return nil
				}
				return o.firstIn(l, func(w *pending) bool { return level(l.tenant).Covers(smallest(w.Spec)) })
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

// mustClose reports whether an organization's leader needs backfill on its reserved GPUs to stop.
// Backfill continues only beside a run that was there before the leader, and that it cannot stop.
func (e *Engine) mustClose(w *pending, r *reservation.Reservation) bool {
	if !w.leadsOrganization() {
		return false
	}
	for _, h := range r.Holds {
		for _, s := range e.runs.byNode[h.Timeline.Node] {
			if v := s.run; v != nil && s.GPUs&h.GPUs != 0 && v.began.Before(w.orgLeaderSince) && v.stop == nil && !v.yieldsTo(w, smallest(w.Spec)) {
				return false
			}
		}
	}
	return true
}

// holdQuotas keeps room in each organization's quota for its next gang. Otherwise narrow gangs of
// its other tenants would take each GPU that the quota frees, and a wide gang would never fit.
// It reports whether a hold has changed.
func (e *Engine) holdQuotas() (changed bool) {
	for _, org := range e.ledger.Organizations() {
		if org.MaxGPUs == 0 {
			continue
		}
		if w := e.nextInQuota(org); w != nil {
			changed = org.HoldQuota(w.tenant, w.fewestGPUs()) || changed
		} else {
			changed = org.HoldQuota(nil, 0) || changed
		}
	}
	return changed
}

// nextInQuota returns an organization's first gang that waits only for GPUs or for the
// organization's quota: by its tenant's guarantee, tier, usage and arrival.
func (e *Engine) nextInQuota(org *fairshare.Account) (first *pending) {
	waits := func(w *pending) bool {
		return !w.Held && w.plan == nil && !e.now.Before(w.NotBefore) && !e.cache.stuck(w.shape) &&
			w.fewestGPUs() <= org.MaxGPUs && w.tenant.Exceeded(w.fewestGPUs()) != w.tenant
	}
	unguaranteed := func(w *pending) int { return btoi(!w.tenant.Covers(w.fewestGPUs())) }
	for i := 0; i < len(e.tiers) && org.Waiting > 0; i++ {
		for _, l := range e.tiers[i].lines {
			if l.tenant.Parent() != org {
				continue
			}
			at := slices.IndexFunc(l.All()[:min(len(l.All()), tuning.maxLookahead)], waits)
			if at < 0 {
				continue
			}
			if w := l.All()[at]; first == nil || cmp.Or(cmp.Compare(unguaranteed(w), unguaranteed(first)), cmp.Compare(w.tier.rank, first.tier.rank),
				cmp.Compare(w.tenant.Usage(0), first.tenant.Usage(0)), bySeq(w, first)) < 0 {
				first = w
			}
		}
	}
	return first
}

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
