package scheduler

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// waitTracker finds out why gangs are pending after each decision, and reports the changes.
// It never influences a decision. Most gangs share the reason of their subqueue, so it visits
// them only when that changes.
type waitTracker struct {
	e       *Engine
	omitted bool
}

// waitState is what was last reported of a gang.
type waitState struct {
	obstacle
	// flagged is set if its reason must be found again even if its subqueue's is unchanged.
	flagged bool
	// position is its place in the queue, from 1, as of the last cache.queueOrder.
	position int
}

// groupWait is the reason that the gangs of a class or a subqueue had in common.
type groupWait struct {
	obstacle
	// lost is set if they would have fitted, but another tenant of their tier took the GPUs.
	lost      bool
	overQuota bool
	// flagged is set in a class that has flagged gangs.
	flagged bool
}

// OmitWaits stops the engine from tracking why gangs are pending. Wait decisions and reasons
// are then unavailable; all other decisions are unchanged.
func (e *Engine) OmitWaits() { e.waits.omitted = true }

func (w *pending) flag() {
	if q := w.subqueue; q != nil && !w.wait.flagged {
		w.wait.flagged, q.class.wait.flagged = true, true
		q.flagged = append(q.flagged, w)
	}
}

// invalidate has every gang's reason found again.
func (t *waitTracker) invalidate() {
	for _, tier := range t.e.tiers {
		for _, c := range tier.classes {
			c.wait.code, c.wait.flagged = "", true
			for _, q := range c.subqueues {
				q.wait.code = ""
			}
		}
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
	quotas := slices.ContainsFunc(e.cfg.Tenants, func(t Tenant) bool { return t.MaxGPUs > 0 })
	losers := t.findLosers()
	for _, tier := range e.tiers {
		for _, c := range tier.classes {
			u := classUpdate{pass: p, class: c, reason: t.classReason(c, p.head)}
			u.winner, u.lost = losers[c]
			u.keepsLost = !e.step.gainedCapacity && u.reason.by == "" && u.reason.code != gang.CodeReservedOther
			if e.cache.off || quotas || u.lost || c.wait.flagged || c.wait.obstacle != u.reason || c.wait.lost && !u.keepsLost {
				u.apply()
			}
		}
	}
}

func (t *waitTracker) dropFlags() {
	for _, tier := range t.e.tiers {
		for _, c := range tier.classes {
			for i := 0; c.wait.flagged && i < len(c.subqueues); i++ {
				c.subqueues[i].flagged = nil
			}
			c.wait.flagged = false
		}
	}
}

// classReason is why the gangs of a class wait, unless they have a reason of their own.
func (t *waitTracker) classReason(c *class, head *pending) obstacle {
	e, s, w := t.e, c.shape, c.subqueues[0].All()[0]
	switch {
	case w.Spec.Warmup:
		return obstacle{code: gang.CodeCapacity}
	case head != nil && !e.cache.stuck(s):
		return obstacle{gang.CodeReservedOther, head.ID}
	case !e.shapes.fitsFree(s.sizes):
		return obstacle{code: e.placer.WaitCode(s.sizes[0].Request)}
	}
	end := e.now.Add(s.load + w.shortest).UnixNano()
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
		if e.cluster.GPUs(cluster.Free) == 0 || !e.shapes.fitsFree(c.shape.sizes) {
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

func (u *classUpdate) apply() {
	c := u.class
	c.wait = groupWait{obstacle: u.reason}
	for _, q := range c.subqueues {
		lost := u.lost && q.tenant != u.winner
		group := groupWait{obstacle: u.reason, lost: lost || q.wait.lost && u.keepsLost, overQuota: q.tenant.MaxGPUs > 0 && q.All()[0].overQuota()}
		gangs := q.All()
		if group == q.wait && !u.e.cache.off {
			gangs = slices.DeleteFunc(q.flagged, func(w *pending) bool { return w.subqueue != q })
			slices.SortFunc(gangs, bySeq)
			gangs = slices.Compact(gangs)
		}
		q.wait, q.flagged, c.wait.lost = group, nil, c.wait.lost || group.lost
		for _, w := range gangs {
			u.set(w, lost)
		}
	}
	for _, d := range u.changes {
		u.e.emit(d)
	}
}

// set finds a gang's reason. lost is set if its subqueue lost its GPUs in this decision.
func (u *classUpdate) set(w *pending, lost bool) {
	common, reason := u.reason, u.reason
	if group := w.subqueue.wait; group.overQuota {
		common = obstacle{code: gang.CodeQuota}
	} else if group.lost {
		common = obstacle{code: gang.CodeFairShare}
	}
	var own obstacle
	if w.turn == u.order.id {
		own = u.obstacles[w]
	}
	switch deferred := w.deferred(u.e.now); {
	case deferred != "":
		reason = obstacle{code: deferred}
	case own.code != "":
		reason = own
	case lost || u.keepsLost && w.wait.code == gang.CodeFairShare:
		reason = obstacle{code: gang.CodeFairShare}
	case w == u.head:
		reason = obstacle{code: u.e.placer.WaitCode(w.sizes[0].Request)}
	}
	if reason.code != w.wait.code {
		at := slices.IndexFunc(u.changes, func(d Wait) bool { return d.Code == reason.code && d.For == reason.by })
		if at < 0 {
			at, u.changes = len(u.changes), append(u.changes, Wait{Code: reason.code, For: reason.by})
		}
		u.changes[at].IDs = append(u.changes[at].IDs, w.ID)
	}
	if w.wait.obstacle, w.wait.flagged = reason, false; reason != common && !w.Held {
		w.flag()
	}
}
