package scheduler

import (
	"slices"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/stage/preempt"
	"github.com/gangd/gangd/internal/scheduler/stage/reserve"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// lendBehindFront lets gangs without a reservation borrow GPUs that other gangs have reserved. It goes through the
// tier in fair-share order, once in each review period.
func (p passRunner) lendBehindFront(t *state.Tier) {
	e := p.Engine
	if !e.Step.NewPeriod || p.BlocksAll != nil || !e.Config.Reclaims() {
		return
	}
	for p.lendNext(t) {
	}
}

// lendNext tries to start one gang on loan, and reports whether it did. For each tenant and class, it considers the
// gang that could return the GPUs soonest.
func (p passRunner) lendNext(t *state.Tier) bool {
	e := p.Engine
	var gangs []*state.Pending
	for _, c := range t.ShapeClasses {
		if c.Shape.Warmup || !e.Shapes.FitsFree(c.Shape.Sizes) {
			continue
		}
		for _, q := range c.Subqueues {
			if pending := reserve.QuickestToYield(p.Pass, q); pending != nil {
				gangs = append(gangs, pending)
			}
		}
	}
	slices.SortFunc(gangs, func(a, b *state.Pending) int { return p.Order.SortKeyOf(a).Compare(p.Order.SortKeyOf(b)) })
	for _, pending := range gangs {
		c := place.NewChooser(p.Pass, pending, state.ByShare)
		if o := reserve.LoanOption(c); o != nil {
			p.startGang(pending, c.Adjust(o.Target), state.ByShare)
			return true
		}
	}
	return false
}

// reviewAllBehindFront runs the wider victim search (preempt.Review) for the gangs that are too far back in a tier to
// reserve GPUs. It goes in fair-share order, and begins with each tenant's first gang of each shape.
func (p passRunner) reviewAllBehindFront(t *state.Tier) {
	e := p.Engine
	old := func(r *state.Run) bool { return r.TimeRunning(e.Now) >= e.Config.LongWait() }
	if !e.Step.NewPeriod || t.QueuedGangs == 0 || p.BlocksAll != nil || !slices.ContainsFunc(e.Runs.ByEnd, old) {
		return
	}
	// A gang that exceeds only its organization's quota is eligible, because the organization's tenants compete for
	// that quota.
	eligible := func(pending *state.Pending) bool {
		return !p.BlockedAtFront(pending) && (admit.Runnable(e, pending) || admit.WaitsForGPUs(e, pending) && pending.Tenant.Excess(pending.FewestGPUs()) == 0)
	}
	next := func(q *state.Subqueue) *state.Pending {
		at := slices.IndexFunc(q.All(), func(pending *state.Pending) bool { return !pending.Suspended() && pending.Plan == nil })
		if at < 0 || q.Class.Shape.Warmup || !eligible(q.All()[at]) || !preempt.ReviewDue(e, q.All()[at], state.ByShare) {
			return nil
		}
		return q.All()[at]
	}
	var gangs []*state.Pending
	for _, c := range t.ShapeClasses {
		for _, q := range c.Subqueues {
			if pending := next(q); pending != nil {
				gangs = append(gangs, pending)
			}
		}
	}
	for failed := 0; len(gangs) > 0 && failed < contract.MaxReviews; {
		pending := slices.MinFunc(gangs, func(a, b *state.Pending) int { return p.Order.SortKeyOf(a).Compare(p.Order.SortKeyOf(b)) })
		gangs = slices.DeleteFunc(gangs, func(o *state.Pending) bool { return o == pending })
		q := pending.Subqueue
		// Check again, because another gang may have taken the quota since.
		if !eligible(pending) || !p.reviewBehindFront(pending) {
			failed++
		} else if behind := next(q); behind != nil {
			gangs = append(gangs, behind)
		}
	}
}

// reviewBehindFront reviews one gang, and reports whether that started it or began a preemption for it.
func (p passRunner) reviewBehindFront(pending *state.Pending) bool {
	c := place.NewChooser(p.Pass, pending, state.ByShare)
	c.Front = false
	preempt.Review(c)
	switch {
	case c.Best == nil:
		return false
	case c.Best.Action == place.StartNow:
		p.startGang(pending, c.Adjust(c.Best.Target), state.ByShare)
	default:
		preempt.Begin(p.Pass, pending, c.Best, state.ByShare)
	}
	return true
}
