package scheduler

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// block is what becomes of a gang that does not start in its turn. The first
// few of a tier hold a reservation.
func (e *Engine) block(w *waiter, sizes []placement.Size, why obstacle) verdict {
	if w.shape.failed == e.room && w.shape.stuck {
		e.waits(w, forRoom)
		return stuck
	}
	if w.tier.reserved < e.maxReserved() && !e.cfg.Policy.NoBackfill {
		if c := e.claimFor(w, sizes); c != nil {
			e.reserve(w, c)
		}
	}
	switch {
	case why.code != "":
		w.ahead = why.ahead
		e.waits(w, why.code)
	case e.tooLong(w):
		e.waits(w, w.shape.longWhy)
	default:
		e.waits(w, forRoom)
	}
	return blocked
}

func (e *Engine) reserve(w *waiter, r *reservation.Reservation) {
	w.tier.reserved++
	w.claims = e.round
	e.calendar.Add(r)
}

// tellStarts tells of the reservations that this decision left.
func (e *Engine) tellStarts() {
	for _, c := range e.calendar.All() {
		if w := e.ownerOf(c); w != nil && w.plan == nil {
			e.tellStart(w, e.startOf(c))
		}
	}
}

// startOf is when the owner of a claim should start.
func (e *Engine) startOf(c *reservation.Reservation) time.Time {
	return time.Unix(0, max(c.Start, e.now.UnixNano())).In(e.now.Location())
}

// tellStart tells of a reservation that is new, or another than before.
func (e *Engine) tellStart(w *waiter, at time.Time) {
	if w.start.Equal(at) {
		return
	}
	r := Reserve{ID: w.ID, Start: at}
	if !w.start.IsZero() && at.After(w.start) {
		switch {
		case e.overran:
			r.MovedBy = "overrun"
		case e.lessRoom:
			r.MovedBy = "capacity"
		default:
			r.MovedBy = "order"
		}
	}
	e.promise(w, at)
	w.start = at
	e.decide(r)
}

// ownerOf returns the pending gang that holds a reservation, or nil.
func (e *Engine) ownerOf(c *reservation.Reservation) *waiter {
	if c.Resizing {
		return nil
	}
	return e.waiting[c.Owner]
}
