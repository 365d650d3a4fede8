package reserve

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// repricePeriod is how often a gang that waits for warm lanes reconsiders its other options.
const repricePeriod = time.Second

// KeepWaiting keeps the gang's reservation if it was chosen within the current repricePeriod and is still valid. It
// reports whether it did. This saves searches, because a large cluster makes dozens of decisions in each period.
func KeepWaiting(c *place.Chooser) bool {
	pending := c.Gang
	now := c.Engine.Now
	if pending.Reservation == nil || pending.Draining || c.DoubtsWait || !now.After(pending.PricedAt) || !now.Before(RepriceAt(pending)) {
		return false
	}
	if DrainsTooLong(c, pending.Reservation) {
		return false
	}
	if r := c.Engine.Calendar.Keep(c.Access, c.Timing, pending.Reservation, c.Sizes); r != nil {
		c.Best = &place.Option{Action: place.Wait, Reservation: r}
		c.Unchanged = true
	}
	return c.Unchanged
}

// RepriceAt returns when a gang that keeps its reservation next reconsiders its options.
func RepriceAt(pending *state.Pending) time.Time {
	return pending.PricedAt.Truncate(repricePeriod).Add(repricePeriod)
}

// OfferWarmWait offers the earliest reservations on warm lanes and on lanes that have the model parked. closed is the
// gang's renewed reservation if that is closed to backfill. If closed is not nil, it is the only offer.
func OfferWarmWait(c *place.Chooser, closed *reservation.Reservation) {
	e := c.Engine
	if closed != nil {
		offerWait(c, closed)
		return
	}
	if r := e.Calendar.EarliestWarm(c.Access, c.Timing, c.Sizes); r != nil && r.Start > e.Now.UnixNano() {
		offerWait(c, r)
	}
	if !c.Gang.Shape.AnyParked(e.Cluster) {
		return
	}
	if r := e.Calendar.EarliestParked(c.Access, c.Timing, c.Sizes); r != nil && r.Start > e.Now.UnixNano() && c.Evictions.Allows(r) {
		offerWait(c, r)
	}
}

// OfferColdWait offers the earliest reservation on any GPUs that the gang may take.
func OfferColdWait(c *place.Chooser, closed *reservation.Reservation) {
	pending := c.Gang
	e := c.Engine
	if closed != nil {
		offerWait(c, closed)
	} else if !pending.Shape.LoadMatters {
		if r := e.Calendar.Earliest(c.Access, c.Timing, c.Sizes, pending.Reservation); r != nil {
			offerWait(c, r)
		}
	} else if r := e.Calendar.Earliest(c.Access, c.Timing, c.Sizes, nil); r != nil && r.Start > e.Now.UnixNano() && c.Evictions.Allows(r) {
		offerWait(c, r)
	}
}

func offerWait(c *place.Chooser, r *reservation.Reservation) {
	first := r.Holds[0]
	now := c.Engine.Now
	at := slices.IndexFunc(c.Sizes, func(size placement.Size) bool { return size.Footprint() == len(r.Holds)*first.GPUs.Count() })
	c.Offer(&place.Option{
		Action: place.Wait, Target: &placement.Result{Size: c.Sizes[at], GPU: first.Timeline.Node.Model}, Holds: r.Holds,
		Delay: state.StartOf(r, now).Sub(now), Reservation: r,
	})
}
