package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// withinQuota reports whether a tenant may take so many GPUs more.
func withinQuota(t *fairshare.Account, gpus int) bool { return t.Exceeded(gpus) == nil }

// overQuota reports whether the gang would exceed the quota of its tenant or organization at every size.
func (w *pending) overQuota() bool {
	return w.tenant.Capped() && !withinQuota(w.tenant, w.fewestGPUs()+w.heldBack())
}

// allowedSizes lists the sizes that the quotas allow.
func (w *pending) allowedSizes() []placement.Size {
	if !w.tenant.Capped() {
		return w.sizes
	}
	return slices.DeleteFunc(slices.Clone(w.sizes), func(z placement.Size) bool { return !withinQuota(w.tenant, z.GPUs()+w.heldBack()) })
}

// holdQuotas keeps room in each organization's quota for its next gang. Otherwise narrow gangs of
// its other tenants would take each GPU that the quota frees, and a wide gang would never fit.
// It reports whether a hold has changed.
func (e *Engine) holdQuotas() (changed bool) {
	if !e.capped && !e.step.reconfigured {
		return false
	}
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
	return e.holdTenantQuotas() || changed
}

// nextInQuota returns an organization's first gang that waits only for GPUs or for the
// organization's quota: by its tenant's guarantee, tier, usage and arrival.
func (e *Engine) nextInQuota(org *fairshare.Account) (first *pending) {
	waits := func(w *pending) bool {
		return e.waitsForGPUs(w) &&
			w.fewestGPUs() <= org.MaxGPUs && w.tenant.Exceeded(w.fewestGPUs()) != w.tenant
	}
	unguaranteed := func(w *pending) int { return btoi(!e.entitlements().covers(w.tenant, w.tier, w.fewestGPUs())) }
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

// heldBack is the part of its quotas that is kept for an earlier gang of its tenant.
func (w *pending) heldBack() int {
	if w.subqueue == nil {
		return 0
	}
	return w.subqueue.heldBack
}

// quotaExcess is how far the gang would exceed an account's quota with so many GPUs.
func (w *pending) quotaExcess(a *fairshare.Account, gpus int) int {
	return a.Excess(w.tenant, gpus+w.heldBack())
}

// firstInQuota returns a line's first gang that waits only for GPUs or for room in a quota, or nil.
func (e *Engine) firstInQuota(l *line) *pending {
	for _, w := range l.All()[:min(len(l.All()), tuning.maxLookahead)] {
		if e.waitsForGPUs(w) {
			return w
		}
	}
	return nil
}

// holdTenantQuotas keeps room for each capped tenant's first gang.
func (e *Engine) holdTenantQuotas() (changed bool) {
	first := make(map[*fairshare.Account]*pending)
	for _, t := range e.tiers {
		for _, l := range t.lines {
			if l.tenant.Capped() && first[l.tenant] == nil {
				if w := e.firstInQuota(l); w != nil && l.tenant.Waiting > len(w.subqueue.All()) && e.fitsBesideOlder(w) {
					first[l.tenant], changed, w.subqueue.heldBack = w, changed || w.heldBack() > 0, 0
				}
			}
		}
		for _, c := range t.classes {
			for _, q := range c.subqueues {
				gpus := 0
				if w := first[q.tenant]; w != nil && w.subqueue != q && e.holdsQuotaFrom(w, q.All()[0]) {
					gpus = w.fewestGPUs()
				}
				changed, q.heldBack = changed || gpus != q.heldBack, gpus
			}
		}
	}
	return changed
}

// holdsQuotaFrom reports whether a later gang of the tenant could keep a gang waiting for quota.
func (e *Engine) holdsQuotaFrom(w, later *pending) bool {
	if later.tier == w.tier {
		return w.overQuota() && !e.mayFreeQuota(w)
	}
	return later.Spec.Pinned || !slices.Contains(w.tier.Preempts, later.tier.Name) || !e.cfg.displaces()
}

// fitsBesideOlder reports whether the gang's quotas have room beside the long runs that preceded it.
// Until they have, a hold would only leave them unused.
func (e *Engine) fitsBesideOlder(w *pending) bool {
	soon := e.now.Add(tuning.maxDrain)
	for a := w.tenant; a != nil; a = a.Parent() {
		if room := a.MaxGPUs - w.fewestGPUs(); a.MaxGPUs > 0 && a.Running > room {
			for r := range e.runs.of(a) {
				room -= r.size.GPUs() * btoi(r.end.After(soon) && r.seq < w.Seq && (r.spec.Pinned || !w.tier.outranks(r)))
			}
			if room < 0 {
				return false
			}
		}
	}
	return true
}

// chooseAtQuota returns the option of a gang that can start only if it preempts within its quotas, or nil.
func (c *chooser) chooseAtQuota() *option {
	c.insists, c.gang.draining = true, false
	c.eachSize((c.front || c.phase == byGuarantee) && c.allowedToPreempt(), anywhere, c.offerPreemption)
	if c.best == nil && c.front && !c.e.cfg.Policy.NoBackfill && !c.e.shapes.fitsFree(c.sizes) {
		if c.offerColdWait(nil); c.best != nil && !c.freesQuotaIn(c.best.delay) {
			c.best = nil
		}
		c.review()
	}
	return c.best
}

// freesQuotaIn reports whether the gang could make room in its quotas after some time.
func (c *chooser) freesQuotaIn(d time.Duration) bool {
	s := c.newSearch(c.sizes[len(c.sizes)-1], asOwner)
	s.patient = d + tuning.maxProtection
	for a := c.gang.tenant; a != nil; a = a.Parent() {
		if _, missing := s.addOwn(nil, a, c.gang.quotaExcess(a, c.gang.fewestGPUs())); missing > 0 {
			return false
		}
	}
	return true
}

// mayFreeQuota reports whether a gang exceeds its quotas only because of their owners' lower tiers, or
// because other tenants of its organization borrow its guarantee.
func (e *Engine) mayFreeQuota(w *pending) bool {
	for a := w.tenant; a != nil; a = a.Parent() {
		excess := w.quotaExcess(a, w.fewestGPUs())
		if excess == 0 || a != w.tenant && e.entitlements().covers(w.tenant, w.tier, w.fewestGPUs()) {
			continue
		}
		for rank, in := range e.cache.holdings(a) {
			excess -= (in.gpus - in.pinned) * btoi(in.gpus > 0 && slices.Contains(w.tier.Preempts, e.tiers[rank].Name))
		}
		if excess > 0 {
			return false
		}
	}
	return e.cfg.displaces()
}

// quotaSettled is false while a preemption for a gang's quota is in progress, so that no release is counted
// twice, and if the runs that are stopping will free enough.
func (e *Engine) quotaSettled(w *pending) bool {
	for a := w.tenant; a != nil; a = a.Parent() {
		if excess := w.quotaExcess(a, w.fewestGPUs()); excess > 0 && (a.Planned > 0 || a.Running-e.cache.holdings(a).downTo(nil) >= excess) {
			return false
		}
	}
	return true
}

// awaitsQuota reports whether victims still hold the quota that the plan's owner needs.
func (p *plan) awaitsQuota() bool {
	return p.tenant.Capped() && slices.ContainsFunc(p.victims, func(v *run) bool { return v.held > 0 && v.tenant.Top() == p.tenant.Top() })
}
