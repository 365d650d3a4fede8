package reserve

import (
	"math"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Add adds a blocked gang's reservation to the calendar, and decides whether other gangs may still backfill on it.
func Add(p *order.Pass, pending *state.Pending, r *reservation.Reservation, phase state.Phase) {
	e := p.Engine
	wasClosed := pending.Reservation != nil && pending.Reservation.From == math.MinInt64
	switch {
	case pending.Draining:
	case mayStayOpen(e, pending, r):
		r.From = r.Start
	case (phase != state.ByShare || p.AmongFirst(1, pending.Tier, pending.Shape)) && mustClose(e, pending, r):
		r.From = math.MinInt64
	}
	if closed := r.From == math.MinInt64; closed != wasClosed && !pending.Draining && (closed || mayStayOpen(e, pending, r)) {
		p.Repeat = true // Closing or reopening the reservation changes the gang's options.
	}
	r.Owner = pending.ID
	r.Need = pending.Spec.NodeNeed()
	r.Idle = r.FreeGPUs()
	if pending.Reservation == nil {
		e.Queue.Reserved = append(e.Queue.Reserved, pending)
	}
	pending.Reservation = r
	e.Calendar.Add(r)
	e.Cache.Invalidate(state.UntilReservation)
}

// Publish drops the reservations that the last pass did not renew, and reports
// those that are new or have moved.
func Publish(e *state.Engine) {
	q := e.Queue
	q.Reserved = slices.DeleteFunc(q.Reserved, func(pending *state.Pending) bool {
		if !e.Calendar.Has(pending.Reservation) {
			pending.Reservation = nil
		}
		return pending.Reservation == nil
	})
	for _, r := range e.Calendar.All() {
		pending := q.Holder(r)
		at := state.StartOf(r, e.Now)
		if pending == nil || pending.Promise.Start.Equal(at) {
			continue
		}
		d := contract.Reserve{ID: pending.ID, Start: at}
		switch {
		case pending.Promise.Start.IsZero():
			pending.Promise.Since = e.Now
		case at.Before(pending.Promise.Start):
		case e.Step.Overran:
			d.MovedBy = "overrun"
		case e.Step.LostCapacity:
			d.MovedBy = "capacity"
		default:
			d.MovedBy = "order"
		}
		pending.Promise.Due = dueAt(pending.Promise, at, &e.Step) // dueAt reads the previous Start, so this must come first.
		pending.Promise.Start = at
		e.Emit(d)
	}
}

// ExtraReservations is the number of additional gangs per tier that may reserve their own tenant's GPUs (GainsNoShare).
const ExtraReservations = 32

// GainsNoShare reports whether a gang's reservation would not raise its tenant's share, although it should rise. That
// is the case if the gang has reserved only GPUs that its own tenant holds, while a tenant with higher usage queues
// in the tier. The same applies between organizations.
//
// Up to ExtraReservations such gangs do not count against the tier's reservations. If they used them up, the other
// tenant would backfill on all other GPUs and keep its excess. The result is false for a distant reservation, because
// more of those would only hinder backfill.
func GainsNoShare(e *state.Engine, pending *state.Pending) bool {
	if state.StartOf(pending.Reservation, e.Now).Sub(e.Now) > order.StickyAfter || e.Config.Policy.Arrival {
		return false
	}
	for a := pending.Tenant; a != nil; a = a.Parent() {
		within := a.Includes
		foreign := func(h reservation.Hold) bool {
			return !slices.ContainsFunc(e.Runs.ByNode[h.Timeline.Node], func(s *state.Seat) bool { return s.Run != nil && within(s.Run.Tenant) && s.GPUs&h.GPUs != 0 })
		}
		heavier := func(l *state.TenantLine) bool {
			return l.RequestedGPUs > 0 && !within(l.Tenant) && l.Tenant.Heavier(pending.Tenant)
		}
		if !slices.ContainsFunc(pending.Reservation.Holds, foreign) && slices.ContainsFunc(pending.Tier.TenantLines, heavier) {
			return true
		}
	}
	return false
}

// DrainsTooLong reports whether the reservation of a gang that goes ahead of higher tiers would keep GPUs from them
// for too long.
func DrainsTooLong(c *place.Chooser, r *reservation.Reservation) bool {
	return (c.Phase == state.ByMinShare || c.Phase == state.ByFlood) && state.StartOf(r, c.Engine.Now).Sub(c.Engine.Now) > contract.MaxDrain
}

// ExplainReserved describes the wait code reserved_for_other.
func ExplainReserved(e *state.Engine, pending *state.Pending) string {
	if e.Config.Policy.NoBackfill {
		return "backfill is disabled and the first gang in the queue is blocked"
	}
	if protect.BackfillRun(&e.Config, pending) == contract.MaxEstimate {
		return "it has no estimate, max_run or checkpoints, and the free GPUs are reserved for a gang ahead in the queue"
	}
	return "the free GPUs are reserved for a gang ahead in the queue"
}
