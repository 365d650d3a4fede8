package scheduler

import (
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/stage/preempt"
	"github.com/gangd/gangd/internal/scheduler/stage/reserve"
	"github.com/gangd/gangd/internal/scheduler/stage/resize"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// passRunner takes the pending gangs through the stages, for one pass over the queue.
type passRunner struct {
	*order.Pass
	scheduler *Engine
}

// run evaluates the pending gangs in order, and reports whether another pass is needed. Gangs that can start on
// their tenant's reserved nodes go first. Next are the gangs within a guarantee, then those that a min_share or the
// flood limit advances, and then each tier by fair share.
func (p passRunner) run() (repeat bool) {
	o := p.Order
	p.fillTenantWindows()
	p.evaluateOrganizations()
	for _, t := range p.Engine.Tiers {
		for pending := o.FirstGuaranteed(t); pending != nil && p.BlocksAll == nil; pending = o.FirstGuaranteed(t) {
			p.evaluate(o.Take(pending), state.ByGuarantee)
		}
	}
	for _, t := range p.Engine.Tiers {
		for pending, phase := o.FirstEntitled(t); pending != nil && p.BlocksAll == nil; pending, phase = o.FirstEntitled(t) {
			if blocked := p.evaluate(o.Take(pending), phase); blocked {
				break
			}
		}
	}
	served := p.Engine.Tiers
	for i, t := range p.Engine.Tiers {
		p.evaluateTier(t)
		p.lendBehindFront(t)
		p.reviewAllBehindFront(t)
		if p.Repeat && !p.Last {
			return true // The next pass evaluates the lower tiers.
		}
		if !p.Last && (p.bypassLateVictim(t) || p.overrideSlowPlan(t)) {
			return true
		}
		if place.DeclinesFreeGPUs(p.Pass, t) {
			served = served[:i+1]
			break
		}
	}
	resize.Grow(p.Pass, served)
	resize.MoveToFaster(p.Pass, served)
	return p.Repeat
}

// evaluateTier evaluates a tier's gangs in fair-share order.
func (p passRunner) evaluateTier(t *state.Tier) {
	rest := newBackfill(p.Pass, t)
	for p.BlocksAll == nil && t.QueuedGangs > 0 {
		pending := p.Order.StickyOrUrgent(t)
		if pending == nil && p.FrontOpen(t) {
			pending = p.Order.First(t)
			if pending == nil {
				return
			}
		}
		if pending != nil {
			// Evaluating a lender can change the order or use the last reservation, so the loop then picks again.
			if !p.evaluateLenders(pending) {
				p.evaluate(p.Order.Take(pending), state.ByShare)
			}
			continue
		}

		p.LeftWaiting = true
		p.evaluateWindowHeads(t)
		pending = rest.next()
		if pending == nil {
			return
		}
		p.evaluateLenders(pending)
		if !p.Order.Remains(pending) {
			continue
		}
		if p.AtFront(t, pending.Shape) {
			p.Order.Take(pending)
		}
		p.evaluate(pending, state.ByShare)
	}
}

// evaluateLenders evaluates the gangs that have lent their GPUs to another tenant, if the pending gang would keep
// those GPUs indefinitely. It reports whether there were any such lenders.
func (p passRunner) evaluateLenders(pending *state.Pending) (served bool) {
	for lender := p.Order.LenderBefore(pending); lender != nil; lender = p.Order.LenderBefore(pending) {
		p.Lender = p.Order.Take(lender)
		p.evaluate(lender, state.ByShare)
		served = true
	}
	return served
}

// evaluate finds a gang's cheapest option and executes it. It reports whether the gang is blocked, which means that
// it has to wait for GPUs.
func (p passRunner) evaluate(pending *state.Pending, phase state.Phase) (blocked bool) {
	if p.queuesForLanes(pending) {
		p.LeftWaiting = true
		p.CountBlocked(pending)
		return true
	}
	c := place.NewChooser(p.Pass, pending, phase)
	best := cheapestOption(c)
	switch {
	case best != nil && best.Action == place.StartNow:
		p.startGang(pending, c.Adjust(best.Target), phase)
		return false
	case best != nil && best.Action == place.Preempt:
		preempt.Begin(p.Pass, pending, best, phase)
		return false
	}
	p.LeftWaiting = true
	if pending.Spec.Warmup {
		return false
	}
	// A gang over its quota blocks no other gang. Skip its tenant's similar gangs, which would exceed the quota too.
	if best == nil && (c.Front || phase == state.ByGuarantee) && admit.OverQuota(pending) {
		pending.Subqueue.SkippedBy = p.Order.ID
		pending.Subqueue.MinSkippedRunTime = pending.MinRunTime / 2
		return false
	}
	if best != nil && reserve.DrainsTooLong(c, best.Reservation) {
		pending.TakenBy = 0 // Let the pass evaluate the gang again, in its tier's fair-share order.
		return true
	}
	if c.Front {
		p.Obstacles[pending] = c.Reason()
		pending.InvalidateWaitReason()
	}
	if best != nil {
		reserve.Add(p.Pass, pending, best.Reservation, phase)
		if pending.IsOrgHead() {
			return true // An organization's head does not count against its tier's reservations.
		}
		if p.Fronts[pending.Tier.Index].ExtraReservations < reserve.ExtraReservations && reserve.GainsNoShare(p.Engine, pending) {
			p.Fronts[pending.Tier.Index].ExtraReservations++
			return true
		}
	}
	p.CountBlocked(pending)
	if p.Engine.Config.Policy.NoBackfill {
		p.BlocksAll = pending
	}
	return true
}

// queuesForLanes reports whether a gang behind the front keeps waiting for warm lanes, so that it needs no search.
func (p passRunner) queuesForLanes(pending *state.Pending) bool {
	if p.AtFront(pending.Tier, pending.Shape) || pending == p.Lender {
		return false
	}
	_, queued := place.QueuedWarmStart(p.Engine, pending)
	return queued
}

// cheapestOption returns a gang's cheapest option, or nil. It tries the nodes that have the gang's checkpoint, then
// warm lanes, then lanes that have the model parked, and then any GPUs. It skips the searches that cannot improve on
// the best option so far.
func cheapestOption(c *place.Chooser) *place.Option {
	pending := c.Gang
	e := c.Engine
	if pending.Spec.Warmup {
		c.OfferWarmup()
		return c.Best
	}
	if admit.OverQuota(pending) {
		return preempt.ChooseAtQuota(c)
	}
	mayStart := c.Front || c.Phase == state.ByGuarantee || preempt.MayBackfill(e, pending)
	mayPreempt := preempt.MaySearch(c)
	mayWait := c.Front && !e.Config.Policy.NoBackfill
	warm := pending.Shape.LoadMatters

	offerPreemption := func(size placement.Size) { preempt.OfferPreemption(c, size) }

	if mayStart {
		c.OfferHome()
	}
	c.EachSize(mayStart, place.OnWarm, c.OfferStart)
	warm = warm && !c.Satisfied
	if mayWait && warm && !c.MustStart && c.Best == nil && reserve.KeepWaiting(c) {
		return c.Best
	}
	if c.Front {
		pending.PricedAt = e.Now
	}
	closed := e.Calendar.Renew(c.Access, c.Timing, pending.Reservation, c.Sizes)
	if closed != nil && warm && closed.Start <= e.Now.UnixNano() {
		closed = nil // The reserved GPUs are free, so there is nothing to wait for.
	}
	c.EachSize(mayStart, place.OnParked, c.OfferStart)
	if mayWait && warm && !c.MustStart {
		reserve.OfferWarmWait(c, closed)
	}
	lightLoad := warm && mayPreempt && c.LightlyLoaded()
	// Under a light load, try a cold start first: a preemption would only make the victim load its model instead.
	c.EachSize(mayStart && lightLoad, place.Anywhere, c.OfferStart)
	if mayPreempt && warm && !c.Satisfied {
		c.EachSize(true, place.OnWarm, offerPreemption)
		c.EachSize(true, place.OnParked, offerPreemption)
	}
	c.EachSize(mayStart && !lightLoad, place.Anywhere, c.OfferStart)
	c.EachSize(mayPreempt && !c.Satisfied, place.Anywhere, offerPreemption)
	if c.SkipLoad() {
		if mayPreempt {
			preempt.AllowSearch(c)
		}
		return nil
	}
	if mayWait && (c.Best == nil || c.Best.Action == place.Wait && c.Best.Delay > pending.Shape.Load && closed == nil) {
		reserve.OfferColdWait(c, closed)
	}
	if mayWait {
		reserve.Borrow(c)
		preempt.Review(c)
		reserve.AwaitFaster(c)
	}
	return c.Best
}

// startGang starts a gang on free GPUs, and records that it has overtaken the gangs that hold reservations.
func (p passRunner) startGang(pending *state.Pending, placed *placement.Result, phase state.Phase) {
	r := p.scheduler.start(pending, placed, phase, reserve.LoanFor(p.Pass, pending, placed, phase))
	for _, res := range p.Engine.Calendar.All() {
		if holder := p.Engine.Queue.Holder(res); holder != nil {
			r.RecordOvertaking(holder)
		}
	}
	p.RecordAction()
}
