package preempt

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// A review is a wider victim search for a gang that faces a long wait. It may recall loans, move runs, or reclaim
// runs for fair share. It may also drain GPUs: keep them idle until the neighboring runs can be displaced. A review
// is expensive, because it examines every run. A gang therefore gets one when it reaches the front of its tier, and
// then one in each review period.

// ReviewDue reports whether a gang gets a review now. A gang that has waited for hours gets fewer reviews, unless it
// has a guarantee.
func ReviewDue(e *state.Engine, pending *state.Pending, phase state.Phase) bool {
	period := e.Config.ReviewPeriod()
	if phase != state.ByGuarantee && e.Now.Sub(pending.Submitted) > contract.LongestTurn {
		period = contract.MaxDrain
	}
	return pending.ReviewedAt.Equal(e.Now) || pending.ReviewedAt.Before(e.Now.Truncate(period))
}

// Review replaces a long wait with the least disruptive option that starts the gang much sooner.
func Review(c *place.Chooser) {
	pending := c.Gang
	e := c.Engine
	if c.Best != nil && c.Best.Action != place.Wait || !e.Config.Displaces() {
		return
	}
	expected, loanDue := expectedWait(c)
	due := ReviewDue(e, pending, c.Phase)
	if pending.Draining && (!due || pending.ReviewedAt.Equal(e.Now)) && c.Front && keepDraining(c) || !pending.Draining && !due && !loanDue {
		return
	}
	// Starting or ending a drain changes the gang's options, so another pass must follow.
	defer func(was bool) { c.Repeat = c.Repeat || pending.Draining != was }(pending.Draining)
	// Without this limit, the passes of one decision could start and end a drain alternately.
	mayDrain := pending.Draining || !pending.ReviewedAt.Equal(e.Now)
	urgent := pending.Draining || loanDue || reclaims(c, contract.FewestGPUs(pending.Spec)) && !pending.Shape.LoadMatters
	pending.ReviewedAt = e.Now
	pending.Draining = false
	if expected <= e.Config.LongWait() && !urgent {
		return
	}
	long := func(r *state.Run) bool { return r.End.Sub(r.Began) > cmp.Or(e.Config.MinRun, contract.MaxDrain) }
	if pending.Shape.LoadMatters && !loanDue && !slices.ContainsFunc(e.Runs.ByEnd, long) {
		return // All runs are short, so the rules for warm lanes bound the gang's wait, and cause fewer loads.
	}
	if !allowedToPreempt(c) || !slices.ContainsFunc(e.Runs.ByEnd, func(r *state.Run) bool {
		return urgent || mayClearWindow(c, protect.ByMove) || pending.Tier.Outranks(r) || r.Spec.Checkpoint != nil || protect.MayRecall(e, r, pending)
	}) {
		return
	}
	if !urgent {
		expected /= 2
	}
	if o := displaceWithin(c, expected, mayDrain && c.Front && !admit.OverQuota(pending)); o != nil {
		c.Best = o
		pending.Draining = o.Action == place.Wait
		if pending.Draining {
			drain(c, o.Reservation)
		}
	}
}

// displaceWithin returns an option that starts the gang within limit, or nil. It first tries only moving runs, and
// then reclaiming them as well. If mayDrain is set, it finally tries waiting for runs to end or to lose their
// protection.
func displaceWithin(c *place.Chooser, limit time.Duration, mayDrain bool) *place.Option {
	for upTo := protect.ByMove; upTo <= protect.ByFairShare+protect.Ground(btoi(mayDrain)); upTo++ {
		for _, size := range c.Sizes {
			if size.PerNode == 0 || size.Missing != "" {
				continue
			}
			s := newSearch(c, size, upTo)
			s.claim.Stuck = c.Best != nil && c.Best.Delay > contract.MaxDrain
			if upTo == protect.ByEnd {
				s.maxDelay = limit
			}
			if o := s.option(); o != nil && o.Delay < limit {
				return o
			}
		}
	}
	return nil
}

// expectedWait returns the time until the gang's reservation begins. If that depends on a run whose end is only
// guessed, the result is at least as long as the gang has already waited. loanDue is set if the reservation is
// imminent and depends on a loan that the gang may recall.
func expectedWait(c *place.Chooser) (expected time.Duration, loanDue bool) {
	pending := c.Gang
	e := c.Engine
	waited := e.Now.Sub(pending.Submitted)
	if c.Best == nil {
		return waited, false
	}
	expected = c.Best.Delay
	for r := range e.Runs.On(c.Best.Holds) {
		if lent := r.FreeAt().Before(r.End); lent || r.EndIsGuessed(e.Now) {
			expected = max(expected, waited, r.End.Sub(e.Now)*time.Duration(btoi(lent)))
			loanDue = loanDue || lent && c.Best.Delay <= e.Config.ReviewPeriod() && protect.MayRecall(e, r, pending)
		}
	}
	return expected, loanDue
}

// drain lets only brief gangs backfill on an upcoming reservation. Each longer run would get its own protection, and
// delay the reserved start again.
func drain(c *place.Chooser, r *reservation.Reservation) {
	if now := c.Engine.Now; r.Start <= now.Add(contract.MaxDrain).UnixNano() {
		r.From = min(r.Start, now.Add(contract.DefaultReviewPeriod).UnixNano())
	}
}

// keepDraining keeps the reservation from the last review, and reports whether it did. It does not if the reservation
// is due, conflicts with a window or another reservation, or predates a loss of capacity or a reconfiguration.
func keepDraining(c *place.Chooser) bool {
	e := c.Engine
	last := c.Gang.Reservation
	if last == nil || last.Start <= e.Now.UnixNano() || e.Step.LostCapacity || e.Step.Reconfigured ||
		reservation.HitsWindow(last.Holds, c.Access.Settled(), last.Run()) || e.Calendar.Conflict(gang.Need{}, last.Holds, last.Until) != nil {
		return false
	}
	r := &reservation.Reservation{From: last.Start, Start: last.Start, Until: last.Until, Holds: last.Holds}
	drain(c, r)
	c.Best = &place.Option{Action: place.Wait, Reservation: r}
	return true
}
