package scheduler

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// waitTracker finds out why gangs are pending after each decision, and reports the changes.
// It never influences a decision. Most gangs share the reason of their class, so it visits
// them only when that changes.
type waitTracker struct {
	e       *Engine
	omitted bool
}

// waitState is what was last reported of a gang.
type waitState struct {
	obstacle
	// shared is set if that is its class's reason. flagged is set if its reason must be found again.
	shared, flagged bool
	// position is its place in the queue, from 1, as of the last cache.queueOrder.
	position int
}

// classWait is the reason that the gangs of a class share.
type classWait struct {
	obstacle
	// lost is set if that is set for one of its tenants.
	lost    bool
	flagged []*pending
}

// tenantWait overrides a class's reason for one tenant's gangs.
type tenantWait struct {
	// lost is set if they would have fitted, but another tenant of their tier took the GPUs.
	lost      bool
	overQuota bool
}

// OmitWaits stops the engine from tracking why gangs are pending. Wait decisions and reasons
// are then unavailable; all other decisions are unchanged.
func (e *Engine) OmitWaits() { e.waits.omitted = true }

func (w *pending) flag() {
	if q := w.subqueue; q != nil && !w.wait.flagged {
		w.wait.flagged, q.class.wait.flagged = true, append(q.class.wait.flagged, w)
	}
}

// update follows the last pass of a decision.
func (t *waitTracker) update(p *pass) {
	e := t.e
	if t.omitted {
		t.dropFlags()
		return
	}
	for _, w := range e.queue.backoff {
		w.flag()
	}
	for _, w := range e.queue.displaced {
		if w.displaced.Payback > 0 {
			w.flag()
		}
	}
	quotas := e.step.reconfigured || e.capped
	losers := t.findLosers()
	for _, tier := range e.tiers {
		for _, c := range tier.classes {
			u := classUpdate{pass: p, class: c, reason: t.classReason(c, p.head)}
			u.winner, u.lost = losers[c]
			u.keepsLost = !e.step.gainedCapacity && u.reason.code != gang.CodeReservedOther
			if e.cache.off || quotas || u.lost || c.wait.lost && !u.keepsLost {
				u.updateTenants()
			}
			u.updateGangs()
		}
	}
}

func (t *waitTracker) dropFlags() {
	for _, tier := range t.e.tiers {
		for _, c := range tier.classes {
			c.wait.flagged = nil
		}
	}
}

// classReason is why the gangs of a class wait, unless they have a reason of their own.
func (t *waitTracker) classReason(c *class, head *pending) obstacle {
	e, s := t.e, c.shape
	switch {
	case s.warmup:
		return obstacle{code: gang.CodeCapacity}
	case head != nil && !e.cache.stuck(s):
		return obstacle{gang.CodeReservedOther, head.ID}
	case !e.shapes.fitsFree(s.sizes):
		return obstacle{code: e.placer.WaitCode(s.sizes[0].Request)}
	}
	end := e.now.Add(s.load + c.All()[0].shortest).UnixNano()
	reserved := !s.loadMatters || e.shapes.fitsWarm(s)
	defer e.cluster.Rollback(e.cluster.Mark())
	if e.calendar.FenceWindows(end); len(e.windows.planned) > 0 && !e.shapes.fitsFree(s.sizes) {
		return obstacle{code: gang.CodeMaintenance}
	}
	if !reserved {
		e.calendar.Fence(end)
		reserved = !e.shapes.fitsFree(s.sizes)
	}
	if reserved {
		return obstacle{code: gang.CodeReservedOther}
	}
	return obstacle{code: gang.CodeWarmLane}
}

// findLosers returns the classes that fitted before this decision's starts in their tier, and
// no longer do. The value is the tenant that took the GPUs, or nil if several did.
func (t *waitTracker) findLosers() map[*class]*fairshare.Account {
	e := t.e
	if e.cfg.Policy.Arrival || len(e.step.started) == 0 {
		return nil
	}
	winners, losers := make(map[*tier]*fairshare.Account), make(map[*class]*fairshare.Account)
	for _, r := range e.step.started {
		if other, known := winners[r.tier]; !known {
			winners[r.tier] = r.tenant
		} else if other != r.tenant {
			winners[r.tier] = nil
		}
	}
	for tier, winner := range winners {
		for _, c := range tier.classes {
			if !c.shape.loadMatters && !e.shapes.fitsFree(c.shape.sizes) {
				losers[c] = winner
			}
		}
	}
	if len(losers) == 0 {
		return nil
	}
	defer e.cluster.Rollback(e.cluster.Mark())
	for _, r := range e.step.started {
		e.selector.Vacate(r)
	}
	for c := range losers {
		if !e.shapes.fitsFree(c.shape.sizes) {
			delete(losers, c)
		}
	}
	return losers
}

// classUpdate brings the reasons of one class's gangs up to date.
type classUpdate struct {
	*pass
	class  *class
	reason obstacle
	// lost is set if the class lost its GPUs in this decision, to winner or to several tenants.
	// keepsLost is set if an earlier loss still holds.
	lost, keepsLost bool
	winner          *fairshare.Account
	changes         []Wait
}

// updateTenants flags the gangs of the tenants whose override has changed.
func (u *classUpdate) updateTenants() {
	c := u.class
	c.wait.lost = false
	for _, q := range c.subqueues {
		now := tenantWait{lost: u.lostBy(q) || q.wait.lost && u.keepsLost, overQuota: !q.tenant.Allows(q.All()[0].fewestGPUs())}
		for i := 0; (now != q.wait || u.e.cache.off) && i < len(q.All()); i++ {
			q.All()[i].flag()
		}
		q.wait, c.wait.lost = now, c.wait.lost || now.lost
	}
}

func (u *classUpdate) lostBy(q *subqueue) bool { return u.lost && q.tenant != u.winner }

func (u *classUpdate) updateGangs() {
	c := u.class
	gangs := c.All()
	if c.wait.obstacle == u.reason {
		gangs = slices.DeleteFunc(c.wait.flagged, func(w *pending) bool { return !w.queued() || w.subqueue.class != c })
		slices.SortFunc(gangs, bySeq)
		gangs = slices.Compact(gangs)
	}
	c.wait.obstacle, c.wait.flagged = u.reason, nil
	for _, w := range gangs {
		if w.wait.flagged {
			u.find(w)
		} else if w.wait.shared {
			u.set(w, u.reason, len(gangs))
		}
	}
	for _, d := range u.changes {
		u.e.emit(d)
	}
}

// find finds a gang's reason. The gang stays flagged if that can change without notice.
func (u *classUpdate) find(w *pending) {
	q, own := w.subqueue, obstacle{code: u.e.deferred(w)}
	switch {
	case own.code != "":
	case w.turn == u.order.id && u.obstacles[w].code != "":
		own = u.obstacles[w]
	case u.lostBy(q) || u.keepsLost && w.wait.code == gang.CodeFairShare:
		own.code = gang.CodeFairShare
	case w == u.head:
		own.code = u.e.placer.WaitCode(w.sizes[0].Request)
	}
	u.set(w, cmp.Or(own, u.reason), 1)
	w.wait.shared, w.wait.flagged = own.code == "", false
	stable := w.Held || q.wait.overQuota && own.code == gang.CodeQuota || q.wait.lost && own.code == gang.CodeFairShare || !q.wait.lost && w.wait.shared
	mayBeHeldBack := w.tenant.Capped() && !q.wait.overQuota && !w.Held // that depends on its own run time
	if !stable || mayBeHeldBack {
		w.flag()
	}
}

// set records a gang's reason. expected is the number of gangs that may get the same one.
func (u *classUpdate) set(w *pending, reason obstacle, expected int) {
	if reason.code != w.wait.code {
		at := slices.IndexFunc(u.changes, func(d Wait) bool { return d.Code == reason.code && d.For == reason.by })
		if at < 0 {
			at, u.changes = len(u.changes), append(u.changes, Wait{Code: reason.code, For: reason.by, IDs: make([]gang.ID, 0, expected)})
		}
		u.changes[at].IDs = append(u.changes[at].IDs, w.ID)
	}
	w.wait.obstacle = reason
}
