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
type driver struct {
	*order.Pass
	owner *Engine
}

// run evaluates the pending gangs in order, and reports whether another pass is needed. The gangs within a guarantee
// go first, then those that a min_share or the flood limit advances, and then each tier by fair share.
func (p driver) run() (repeat bool) {
	o := p.Order
	p.serveOrganizations()
	for _, t := range p.Engine.Tiers {
		for w := o.Guaranteed(t); w != nil && p.Head == nil; w = o.Guaranteed(t) {
			p.turn(o.Take(w), state.ByGuarantee)
		}
	}
	for _, t := range p.Engine.Tiers {
		for w, ph := o.Entitled(t); w != nil && p.Head == nil; w, ph = o.Entitled(t) {
			if blocked := p.turn(o.Take(w), ph); blocked {
				break
			}
		}
	}
	served := p.Engine.Tiers
	for i, t := range p.Engine.Tiers {
		p.serve(t)
		p.lendBehindFront(t)
		p.reviewAllBehindFront(t)
		if p.Repeat && !p.Last {
			return true // The next pass evaluates the lower tiers.
		}
		if !p.Last && p.bypassLateVictim(t) {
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
func (p driver) serve(t *state.Tier) {
	rest := newBackfill(p.Pass, t)
	for p.Head == nil && t.Queued > 0 {
		w := p.Order.Ahead(t)
		if w == nil && p.FrontOpen(t) {
			w = p.Order.First(t)
			if w == nil {
				return
			}
		}
		if w != nil {
			if !p.serveLenders(w) { // Evaluating a lender can change the order or use the last reservation, so the loop then picks again.
				p.turn(p.Order.Take(w), state.ByShare)
			}
			continue
		}

		p.PassedOver = true
		w = rest.next()
		if w == nil {
			return
		}
		p.serveLenders(w)
		if !p.Order.Remains(w) {
			continue
		}
		if p.AtFront(t, w.Shape) {
			p.Order.Take(w)
		}
		p.turn(w, state.ByShare)
	}
}

// evaluateLenders evaluates the gangs that have lent their GPUs to another tenant, if the pending gang would keep
// those GPUs indefinitely. It reports whether there were any such lenders.
func (p driver) serveLenders(w *state.Pending) (served bool) {
	for lender := p.Order.LenderBefore(w); lender != nil; lender = p.Order.LenderBefore(w) {
		p.Lender = p.Order.Take(lender)
		p.turn(lender, state.ByShare)
		served = true
	}
	return served
}

// evaluate finds a gang's cheapest option and executes it. It reports whether the gang is blocked, which means that
// it has to wait for GPUs.
func (p driver) turn(w *state.Pending, ph state.Phase) (blocked bool) {
	c := place.NewChooser(p.Pass, w, ph)
	best := choose(c)
	switch {
	case best != nil && best.Action == place.StartNow:
		p.launch(w, c.Adjust(best.Target), ph)
		return false
	case best != nil && best.Action == place.Preempt:
		preempt.Begin(p.Pass, w, best, ph)
		return false
	}
	p.PassedOver = true
	if w.Spec.Warmup {
		return false
	}
	if best == nil && (c.Front || ph == state.ByGuarantee) && admit.OverQuota(w) { // A gang over its quota blocks no other gang. Skip its tenant's similar gangs, which would exceed the quota too.
		w.Subqueue.Skipped = p.Order.ID
		w.Subqueue.SkippedFrom = w.Shortest / 2
		return false
	}
	if best != nil && reserve.DrainsTooLong(c, best.Reservation) {
		w.Turn = 0 // Let the pass evaluate the gang again, in its tier's fair-share order.
		return true
	}
	if c.Front {
		p.Obstacles[w] = c.Reason()
		w.Flag()
	}
	if best != nil {
		reserve.Enter(p.Pass, w, best.Reservation, ph)
		if w.LeadsOrganization() {
			return true // An organization's head does not count against its tier's reservations.
		}
		if p.Fronts[w.Tier.Rank].Extra < reserve.ExtraReservations && reserve.GainsNoShare(p.Engine, w) {
			p.Fronts[w.Tier.Rank].Extra++
			return true
		}
	}
	p.CountBlocked(w)
	if p.Engine.Config.Policy.NoBackfill {
		p.Head = w
	}
	return true
}

// cheapestOption returns a gang's cheapest option, or nil. It tries the nodes that have the gang's checkpoint, then
// warm lanes, then lanes that have the model parked, and then any GPUs. It skips the searches that cannot improve on
// the best option so far.
func choose(c *place.Chooser) *place.Option {
	w := c.Gang
	e := c.Engine
	if w.Spec.Warmup {
		c.OfferWarmup()
		return c.Best
	}
	if admit.OverQuota(w) {
		return preempt.ChooseAtQuota(c)
	}
	mayStart := c.Front || c.Phase == state.ByGuarantee || preempt.MayBackfill(e, w)
	mayPreempt := preempt.May(c)
	mayWait := c.Front && !e.Config.Policy.NoBackfill
	warm := w.Shape.LoadMatters

	offerPreemption := func(z placement.Size) { preempt.OfferPreemption(c, z) }

	if mayStart {
		c.OfferHome()
	}
	c.EachSize(mayStart, place.OnWarm, c.OfferStart)
	warm = warm && !c.Satisfied
	if mayWait && warm && !c.MustStart && c.Best == nil && reserve.KeepWaiting(c) {
		return c.Best
	}
	if c.Front {
		w.PricedAt = e.Now
	}
	late := e.Calendar.Renew(w.Reservation, c.Sizes)
	if late != nil && warm && late.Start <= e.Now.UnixNano() {
		late = nil // The reserved GPUs are free, so there is nothing to wait for.
	}
	c.EachSize(mayStart, place.OnParked, c.OfferStart)
	if mayWait && warm && !c.MustStart {
		reserve.OfferWarmWait(c, late)
	}
	lightLoad := warm && mayPreempt && c.LightlyLoaded()
	c.EachSize(mayStart && lightLoad, place.Anywhere, c.OfferStart) // Try a cold start first: a preemption would only make the victim load its model instead.
	if mayPreempt && warm && !c.Satisfied {
		c.EachSize(true, place.OnWarm, offerPreemption)
		c.EachSize(true, place.OnParked, offerPreemption)
	}
	c.EachSize(mayStart && !lightLoad, place.Anywhere, c.OfferStart)
	c.EachSize(mayPreempt && !c.Satisfied, place.Anywhere, offerPreemption)
	if mayWait && (c.Best == nil || c.Best.Action == place.Wait && c.Best.Delay > w.Shape.Load && late == nil) {
		reserve.OfferColdWait(c, late)
	}
	if mayWait {
		reserve.Borrow(c)
		preempt.Review(c)
		reserve.AwaitFaster(c)
	}
	return c.Best
}

// startGang starts a gang on free GPUs, and records that it has overtaken the gangs that hold reservations.
func (p driver) launch(w *state.Pending, f *placement.Result, ph state.Phase) {
	r := p.owner.start(w, f, ph, reserve.LoanFor(p.Pass, w, f))
	for _, res := range p.Engine.Calendar.All() {
		if holder := p.Engine.Queue.Holder(res); holder != nil {
			r.Overtake(holder)
		}
	}
	p.RecordAction()
}
