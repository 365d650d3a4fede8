package place

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/state"
)

const (
	// A gang skips a load because it expects warm lanes within one load time. Wrong estimates and gangs that overtake
	// it can postpone that start again and again, so the gang stops expecting it after maxLoadsSkipping load times.
	maxLoadsSkipping = 2
	// A load of more than dominantLoad times a gang's estimate is worth skipping in any traffic.
	dominantLoad = 4
)

// SkipsLoadUntil returns when a gang that has skipped a load stops waiting for warm lanes instead.
func SkipsLoadUntil(pending *state.Pending) time.Time {
	return pending.SkippedLoadAt.Add(maxLoadsSkipping * pending.Shape.Load)
}

// waitedInVain reports whether the warm lanes for which a gang skipped a load are overdue.
func waitedInVain(e *state.Engine, pending *state.Pending) bool {
	return !pending.SkippedLoadAt.IsZero() && !e.Now.Before(SkipsLoadUntil(pending))
}

// mayQueueForLanes reports whether a gang may wait for warm lanes without a reservation. A gang that the starvation
// bound or a guarantee must start soon may not, because others could take the GPUs that it leaves.
func mayQueueForLanes(e *state.Engine, pending *state.Pending) bool {
	s := pending.Shape
	return s.LoadMatters && !waitedInVain(e, pending) && !pending.IsOrgHead() && pending.TimeAsHead < maxLoadsAsHead*s.Load
}

// QueuedWarmStart returns the projected start of a gang that has skipped a load, and still expects warm lanes sooner
// than a load would end. It reports false for other gangs, and for those that have a reservation.
func QueuedWarmStart(e *state.Engine, pending *state.Pending) (time.Time, bool) {
	if pending.SkippedLoadAt.IsZero() || !mayQueueForLanes(e, pending) {
		return time.Time{}, false
	}
	start, found := projectedWarmStart(e, pending)
	return e.TimeAt(start.at), found
}

// SkipLoad drops the best option if it loads the gang's model although queueing for warm lanes is no more expensive.
// It reports whether it did. A batch therefore opens a lane only for a gang that would otherwise end later.
func (c *Chooser) SkipLoad() bool {
	pending := c.Gang
	e := c.Engine
	if c.Best == nil || !mayQueueForLanes(e, pending) {
		return false
	}
	if c.Best.Action == Wait {
		besideFreeGPUs := !c.Evictions.contended && c.Best.Delay < pending.Shape.Load
		if besideFreeGPUs && c.worthSkipping(pending.Shape.Load) {
			e.Queue.RecordSkippedLoad(pending, e.Now)
		}
		return false
	}
	if !c.worthSkipping(pending.LaneSetup(c.Best.Holds, e.Now)) {
		return false
	}
	start, found := projectedWarmStart(e, pending)
	if !found || c.Best.price.less(c.total(start.size, e.TimeAt(start.at).Sub(e.Now), start.run, 0)) {
		return false
	}
	if c.Front && !c.DoubtsWait && !start.inGap {
		return false // The gang has priced a reservation on these lanes, which is more exact.
	}
	e.Queue.RecordSkippedLoad(pending, e.Now)
	c.Best = nil
	return true
}

// worthSkipping reports whether a load of the given length is better avoided. If gangs of other models are pending,
// the traffic is not one batch, and later arrivals repay a lane that opens early. Only a gang that would spend most
// of its time loading then skips its load.
func (c *Chooser) worthSkipping(load time.Duration) bool {
	otherModel := func(class *state.ShapeClass) bool {
		return class.RequestedGPUs > 0 && class.Shape.LoadMatters && class.Shape.Lane != c.Gang.Shape.Lane
	}
	mixed := func(t *state.Tier) bool { return slices.ContainsFunc(t.ShapeClasses, otherModel) }
	return load > 0 && (load > dominantLoad*c.Gang.Estimate || !slices.ContainsFunc(c.Engine.Tiers, mixed))
}

// doubtsReservation reports whether a reservation on warm lanes would promise the gang too early a start. That is so
// if the gang has waited in vain beside free GPUs, or if a higher tier queues for those lanes without reservations.
func (c *Chooser) doubtsReservation() bool {
	pending := c.Gang
	e := c.Engine
	if !c.Front || !pending.Shape.LoadMatters {
		return false
	}
	if waitedInVain(e, pending) && !c.Evictions.contended {
		return true
	}
	queuesAhead := func(o *state.Pending) bool {
		return o.Tier.Index < pending.Tier.Index && o.Shape.Lane == pending.Shape.Lane && !e.Calendar.Has(o.Reservation) && admit.Runnable(e, o)
	}
	return c.Phase == state.ByShare && slices.ContainsFunc(e.Queue.SkippedLoad, queuesAhead)
}
