package explain

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Tracker determines why gangs are pending after each decision, and reports the changes. It never influences a
// decision. Most gangs have the same reason as the other gangs of their shape and tier (their class). The tracker
// visits those gangs only when that shared reason changes.
type Tracker struct {
	Engine  *state.Engine
	Omitted bool
}

// Update recomputes the wait codes and emits the changes. p is the last pass of the decision.
func (t *Tracker) Update(p *order.Pass) {
	e := t.Engine
	if t.Omitted {
		t.ClearStaleWaits()
		return
	}
	for _, pending := range e.Queue.Backoff {
		pending.InvalidateWaitReason()
	}
	for _, pending := range e.Queue.Displaced {
		if pending.Displaced.Payback > 0 {
			pending.InvalidateWaitReason()
		}
	}
	quotas := e.Step.Reconfigured || e.HasQuotas
	losers := t.findLosers()
	for _, tier := range e.Tiers {
		for _, c := range tier.ShapeClasses {
			u := classUpdate{Pass: p, class: c, reason: t.classReason(c, p.BlocksAll)}
			u.winner, u.lost = losers[c]
			u.keepsLost = !e.Step.GainedCapacity && u.reason.Code != client.WaitReserved
			if e.Cache.Off || quotas || u.lost || c.SharedReason.LostToOtherTenant && !u.keepsLost {
				u.updateTenants()
			}
			u.updateGangs()
		}
	}
}

// ClearStaleWaits clears the lists of gangs whose wait codes need recomputing.
func (t *Tracker) ClearStaleWaits() {
	for _, tier := range t.Engine.Tiers {
		for _, c := range tier.ShapeClasses {
			c.SharedReason.StaleGangs = nil
		}
	}
}

// classReason returns the wait reason of a class, which applies to its gangs that have no individual reason.
func (t *Tracker) classReason(c *state.ShapeClass, head *state.Pending) state.Obstacle {
	e := t.Engine
	s := c.Shape
	switch {
	case s.Warmup:
		return state.Obstacle{Code: client.WaitCapacity}
	case head != nil && !e.Unrunnable(s):
		return state.Obstacle{Code: client.WaitReserved, By: head.ID}
	case !e.Shapes.FitsFree(s.Sizes):
		return state.Obstacle{Code: e.Placer.WaitCode(s.Sizes[0].Request)}
	}
	end := e.Now.Add(s.Load + c.All()[0].MinRunTime).UnixNano()
	reserved := !s.LoadMatters || e.Shapes.FitsWarm(s)
	defer e.Cluster.Rollback(e.Cluster.Mark())
	e.Calendar.HideWindowsWhere(func(tl *reservation.Timeline) bool { return tl.NextMaintenance() < end })
	if len(e.Windows.Planned) > 0 && !e.Shapes.FitsFree(s.Sizes) {
		return state.Obstacle{Code: client.WaitMaintenance}
	}
	if len(e.Windows.Tenants) > 0 {
		e.Calendar.HideWindows(protect.AccessOf(e, c.All()[0]), e.SpanUntil(end))
		if !e.Shapes.FitsFree(s.Sizes) {
			return state.Obstacle{Code: client.WaitReservedNodes}
		}
	}
	if !reserved {
		e.Calendar.HideReserved(end)
		reserved = !e.Shapes.FitsFree(s.Sizes)
	}
	if reserved {
		return state.Obstacle{Code: client.WaitReserved}
	}
	return state.Obstacle{Code: client.WaitWarmLane}
}

// findLosers returns the classes that fitted on the free GPUs until other gangs of their tier started in this
// decision. It maps each class to the tenant that took the GPUs, or to nil if several tenants did.
func (t *Tracker) findLosers() map[*state.ShapeClass]*fairshare.Account {
	e := t.Engine
	if e.Config.Policy.Arrival || len(e.Step.Started) == 0 {
		return nil
	}
	winners := make(map[*state.Tier]*fairshare.Account)
	losers := make(map[*state.ShapeClass]*fairshare.Account)
	for _, r := range e.Step.Started {
		if other, known := winners[r.Tier]; !known {
			winners[r.Tier] = r.Tenant
		} else if other != r.Tenant {
			winners[r.Tier] = nil
		}
	}
	for tier, winner := range winners {
		for _, c := range tier.ShapeClasses {
			if !c.Shape.LoadMatters && !e.Shapes.FitsFree(c.Shape.Sizes) {
				losers[c] = winner
			}
		}
	}
	if len(losers) == 0 {
		return nil
	}
	defer e.Cluster.Rollback(e.Cluster.Mark())
	for _, r := range e.Step.Started {
		e.Selector.Vacate(r)
	}
	for c := range losers {
		if !e.Shapes.FitsFree(c.Shape.Sizes) {
			delete(losers, c)
		}
	}
	return losers
}

// classUpdate brings the reasons of one class's gangs up to date.
type classUpdate struct {
	*order.Pass
	class  *state.ShapeClass
	reason state.Obstacle
	// lost is set if other gangs took the class's GPUs in this decision. winner is their tenant, or nil if there were
	// several. keepsLost is set if a loss in an earlier decision still explains the wait.
	lost, keepsLost bool
	winner          *fairshare.Account
	changes         []contract.Wait
}

// updateTenants recomputes each tenant's TenantWait. If that has changed, it marks the wait reasons of the tenant's
// gangs as stale.
func (u *classUpdate) updateTenants() {
	c := u.class
	c.SharedReason.LostToOtherTenant = false
	for _, q := range c.Subqueues {
		reason := state.TenantWait{LostToOtherTenant: u.lostBy(q) || q.TenantReason.LostToOtherTenant && u.keepsLost, OverQuota: !q.Tenant.Allows(q.All()[0].FewestGPUs())}
		for i := 0; (reason != q.TenantReason || u.Engine.Cache.Off) && i < len(q.All()); i++ {
			q.All()[i].InvalidateWaitReason()
		}
		q.TenantReason = reason
		c.SharedReason.LostToOtherTenant = c.SharedReason.LostToOtherTenant || reason.LostToOtherTenant
	}
}

func (u *classUpdate) lostBy(q *state.Subqueue) bool { return u.lost && q.Tenant != u.winner }

func (u *classUpdate) updateGangs() {
	c := u.class
	gangs := c.All()
	if c.SharedReason.Obstacle == u.reason {
		gangs = slices.DeleteFunc(c.SharedReason.StaleGangs, func(pending *state.Pending) bool { return !pending.Queued() || pending.Subqueue.Class != c })
		slices.SortFunc(gangs, state.BySeq)
		gangs = slices.Compact(gangs)
	}
	c.SharedReason.Obstacle = u.reason
	c.SharedReason.StaleGangs = nil
	for _, pending := range gangs {
		if pending.Wait.Stale {
			u.recompute(pending)
		} else if pending.Wait.Shared {
			u.setReason(pending, u.reason, len(gangs))
		}
	}
	for _, d := range u.changes {
		u.Engine.Emit(d)
	}
}

// recompute determines a gang's reason. If the reason can change without any event marking it as stale, recompute
// marks it again for the next decision.
func (u *classUpdate) recompute(pending *state.Pending) {
	q := pending.Subqueue
	own := state.Obstacle{Code: admit.DeferralCode(u.Engine, pending)}
	switch {
	case own.Code != "":
	case pending.Upload == contract.UploadAtHome:
		own.Code = client.WaitUploading
	case pending.TakenBy == u.Order.ID && u.Obstacles[pending].Code != "":
		own = u.Obstacles[pending]
	case u.lostBy(q) || u.keepsLost && pending.Wait.Code == client.WaitFairShare:
		own.Code = client.WaitFairShare
	case pending == u.BlocksAll:
		own.Code = u.Engine.Placer.WaitCode(pending.Sizes[0].Request)
	}
	u.setReason(pending, cmp.Or(own, u.reason), 1)
	pending.Wait.Shared = own.Code == ""
	pending.Wait.Stale = false
	stable := pending.Suspended() || q.TenantReason.OverQuota && own.Code == client.WaitQuota || q.TenantReason.LostToOtherTenant && own.Code == client.WaitFairShare || !q.TenantReason.LostToOtherTenant && pending.Wait.Shared
	// Whether a quota hold blocks the gang depends on the gang's run time.
	mayBeHeldBack := pending.Tenant.Capped() && !q.TenantReason.OverQuota && !pending.Suspended()
	if !stable || mayBeHeldBack {
		pending.InvalidateWaitReason()
	}
}

// setReason records a gang's reason. capacityHint is the number of gangs that may get the same reason.
func (u *classUpdate) setReason(pending *state.Pending, reason state.Obstacle, capacityHint int) {
	if reason.Code != pending.Wait.Code {
		at := slices.IndexFunc(u.changes, func(d contract.Wait) bool { return d.Code == reason.Code && d.For == reason.By })
		if at < 0 {
			at = len(u.changes)
			u.changes = append(u.changes, contract.Wait{Code: reason.Code, For: reason.By, IDs: make([]gang.ID, 0, capacityHint)})
		}
		u.changes[at].IDs = append(u.changes[at].IDs, pending.ID)
	}
	pending.Wait.Obstacle = reason
}
