package scheduler

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// quotaHold keeps room in a quota for its first gang. Otherwise narrow gangs would take each GPU that the quota
// frees, and a wide one would never fit. It is to a quota what a reservation is to GPUs.
type quotaHold struct {
	gang *pending
	// window is the time until the gang could start. Gangs that end or yield within it may use the room.
	window time.Duration
	// ownWindow applies to the gang's own tenant and tier instead. They may delay it until it has waited for maxWait.
	ownWindow time.Duration
}

// quotaHolds holds the rules and the holds, by tenant or organization.
type quotaHolds struct {
	cfg       *Config
	byAccount map[*fairshare.Account]quotaHold
}

// holdOn returns the hold on an account's quota that a gang with so many GPUs competes with, or nil.
func (w *pending) holdOn(a *fairshare.Account, gpus int) *quotaHold {
	holds := w.tier.holds
	h, held := holds.byAccount[a]
	switch first := h.gang; {
	case !held || first == w:
	case slices.Contains(first.tier.Preempts, w.tier.Name) && !w.Spec.Pinned && holds.cfg.displaces():
	case first.tenant != w.tenant && first.fewestGPUs() > a.Guarantee() && a.Covers(gpus): // that hold may last indefinitely
	case first.tenant == w.tenant && first.tier == w.tier:
		h.window = h.ownWindow
		return &h
	default:
		return &h
	}
	return nil
}

// quotaExcess is how far the gang would exceed an account's quota with so many GPUs.
func (w *pending) quotaExcess(a *fairshare.Account, gpus int) int {
	if a.MaxGPUs == 0 {
		return 0
	}
	if h := w.holdOn(a, gpus); h != nil && w.tier.holds.cfg.commitment(w) > h.window {
		gpus += h.gang.fewestGPUs()
	}
	return a.Excess(gpus)
}

// passedQuotaHold returns a hold whose room the gang would use with so many GPUs, or nil.
func (w *pending) passedQuotaHold(gpus int) *quotaHold {
	for a := w.tenant; a != nil; a = a.Parent() {
		if h := w.holdOn(a, gpus); h != nil && a.Excess(gpus+h.gang.fewestGPUs()) > 0 {
			return h
		}
	}
	return nil
}

// exceededQuota returns the account whose quota has no room for so many GPUs of the gang, or nil.
func (w *pending) exceededQuota(gpus int) *fairshare.Account {
	for a := w.tenant; a != nil; a = a.Parent() {
		if w.quotaExcess(a, gpus) > 0 {
			return a
		}
	}
	return nil
}

// overQuota reports whether the gang would exceed the quota of its tenant or organization at every size.
func (w *pending) overQuota() bool {
	return w.tenant.Capped() && w.exceededQuota(w.fewestGPUs()) != nil
}

// allowedSizes lists the sizes that the quotas allow.
func (w *pending) allowedSizes() []placement.Size {
	if !w.tenant.Capped() {
		return w.sizes
	}
	return slices.DeleteFunc(slices.Clone(w.sizes), func(z placement.Size) bool { return w.exceededQuota(z.GPUs()) != nil })
}

// holdQuotas renews the holds, and reports whether any has changed.
func (e *Engine) holdQuotas() (changed bool) {
	if !e.capped && len(e.holds.byAccount) == 0 {
		return false
	}
	holds := make(map[*fairshare.Account]quotaHold)
	for a, w := range e.firstInQuotas() {
		if a.Waiting > 1 {
			window := e.quotaWindow(a, w)
			holds[a] = quotaHold{gang: w, window: window, ownWindow: max(window, w.Submitted.Add(tuning.maxWait).Sub(e.now))}
		}
	}
	changed = !maps.Equal(holds, e.holds.byAccount)
	e.holds.byAccount = holds
	return changed
}

// firstInQuotas returns each quota's first gang that waits only for GPUs or for that quota: by its tenant's
// guarantee, tier, usage and arrival.
func (e *Engine) firstInQuotas() map[*fairshare.Account]*pending {
	first := make(map[*fairshare.Account]*pending)
	unguaranteed := func(w *pending) int { return btoi(!e.entitlements().covers(w.tenant, w.tier, w.fewestGPUs())) }
	precedes := func(a, b *pending) bool {
		return cmp.Or(
			cmp.Compare(unguaranteed(a), unguaranteed(b)),
			cmp.Compare(a.tier.rank, b.tier.rank),
			cmp.Compare(a.tenant.Usage(0), b.tenant.Usage(0)),
			bySeq(a, b),
		) < 0
	}
	for _, t := range e.tiers {
		for _, l := range t.lines {
			for a := l.tenant; a != nil; a = a.Parent() {
				if w := e.firstInQuota(l, a); w != nil && (first[a] == nil || precedes(w, first[a])) {
					first[a] = w
				}
			}
		}
	}
	return first
}

// firstInQuota returns a line's first gang that waits only for GPUs or for an account's quota, or nil.
func (e *Engine) firstInQuota(l *line, a *fairshare.Account) *pending {
	if a.MaxGPUs == 0 {
		return nil
	}
	for _, w := range l.All()[:min(len(l.All()), tuning.maxLookahead)] {
		if e.waitsForGPUs(w) && w.fewestGPUs() <= a.MaxGPUs && (a == w.tenant || w.tenant.Excess(w.fewestGPUs()) == 0) {
			return w
		}
	}
	return nil
}

// quotaWindow is the time until a gang has its GPUs, and room in an account's quota.
func (e *Engine) quotaWindow(a *fairshare.Account, w *pending) time.Duration {
	at, excess := e.now, a.Excess(w.fewestGPUs())
	releasesAt := func(r *run) time.Time {
		switch {
		case r.spec.Pinned || !e.cfg.displaces():
		case w.tier.outranks(r):
			return e.now
		case r.loan.Lender == w.ID:
			return earlier(r.end, r.yieldsAt(&e.cfg, e.now))
		}
		return r.end
	}
	if excess > 0 {
		runs := slices.SortedFunc(e.runs.of(a), func(x, y *run) int { return releasesAt(x).Compare(releasesAt(y)) })
		for i := 0; i < len(runs) && excess > 0; i++ {
			at = later(at, releasesAt(runs[i]))
			excess -= runs[i].size.GPUs()
		}
	}
	return later(at, w.expectedStart).Sub(e.now)
}

// expectFirstsInQuotas notes when each quota's first gang should get its GPUs. Holds and reservations depend on
// each other, so this happens only as time advances. A gang behind the front of its tier follows those that have reserved.
func (e *Engine) expectFirstsInQuotas() {
	if !e.capped {
		return
	}
	for _, w := range e.firstInQuotas() {
		w.expectedStart = w.reservedStart()
		if w.reservation != nil || !w.tenant.Allows(w.fewestGPUs()) && !e.mayFreeQuota(w) {
			continue
		}
		for _, ahead := range e.queue.reserved {
			if ahead.queued() && ahead.tier.rank <= w.tier.rank {
				w.expectedStart = later(w.expectedStart, ahead.reservedStart())
			}
		}
	}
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
	s := c.newSearch(c.sizes[len(c.sizes)-1], byLoan)
	s.patient = d + tuning.maxWait
	for a := c.gang.tenant; a != nil; a = a.Parent() {
		if _, missing := s.addOwn(nil, a, c.gang.quotaExcess(a, c.gang.fewestGPUs())); missing > 0 {
			return false
		}
	}
	return true
}

// mayFreeQuota reports whether a gang exceeds its quotas only because of their owners' lower tiers or its loans, or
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
		excess -= e.cache.lent(a)[w.ID]
		if excess > 0 {
			return false
		}
	}
	return e.cfg.displaces()
}

// countLent counts the GPUs that an account's runs hold on loan from gangs of their own tier, by lender.
func countLent(e *Engine, a *fairshare.Account) map[gang.ID]int {
	lent := make(map[gang.ID]int)
	for r := range e.runs.of(a) {
		if lender := e.queue.byID[r.loan.Lender]; lender != nil && r.stop == nil && !lender.tier.outranks(r) {
			lent[lender.ID] += r.size.GPUs()
		}
	}
	return lent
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
