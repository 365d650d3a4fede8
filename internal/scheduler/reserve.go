package scheduler

import (
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// promise is the start that a gang was last told, with what is needed to bound the delay
// that wrong estimates can cause.
//
// Backfill relies on estimates, and a run that outlasts its estimate is not stopped. A gang
// is therefore due at its reserved start, and becomes due later whenever that start moves,
// unless the cause is an overrun by a gang that backfilled past it. Once it has been due for
// its own run time it is late: it keeps the GPUs that it has reserved, and nothing backfills
// on them. It then starts within the longest run on those GPUs.
type promise struct {
	// since is when it first held a reservation.
	start, since, due time.Time
}

// dueAt returns when a gang is due if its start moves to at.
func (p promise) dueAt(at time.Time, s *step) time.Time {
	switch {
	case p.start.IsZero(), at.Before(p.due):
		return at
	case at.After(p.start) && (!s.overran || s.backfilledAt.Before(p.since)):
		return p.due.Add(at.Sub(p.start))
	}
	return p.due
}

func (s *step) noteOverrun(r *run) {
	var at time.Time
	if r.backfilled {
		at = r.began
	}
	if !s.overran || at.Before(s.backfilledAt) {
		s.backfilledAt = at
	}
	s.overran = true
}

// extendOverruns moves the expected ends that have passed.
func (e *Engine) extendOverruns() {
	for len(e.runs.byEnd) > 0 && !e.runs.byEnd[0].end.After(e.now) {
		e.step.noteOverrun(e.runs.byEnd[0])
		e.runs.reestimate(e.runs.byEnd[0], e.now)
	}
}

// startOf is when the owner of a reservation should start.
func startOf(r *reservation.Reservation, now time.Time) time.Time {
	return time.Unix(0, max(r.Start, now.UnixNano())).In(now.Location())
}

// reservedStart is the zero time unless the gang holds a reservation.
func (w *pending) reservedStart() time.Time {
	if w.reservation == nil {
		return time.Time{}
	}
	return w.promise.start
}

// reserve enters a blocked gang's reservation in the calendar.
func (p *pass) reserve(w *pending, r *reservation.Reservation) {
	e := p.e
	if !w.promise.start.IsZero() && e.now.Sub(w.promise.dueAt(startOf(r, e.now), &e.step)) >= w.estimate-w.Done {
		r.From = math.MinInt64 // it is late
	}
	if e.mustClose(w, r) {
		// Its options change once it keeps these GPUs, so it needs another turn.
		r.From, p.repeat = math.MinInt64, p.repeat || w.reservation == nil || w.reservation.From != math.MinInt64
	}
	r.Owner, r.Need, r.Idle = w.ID, w.Spec.NodeNeed(), r.Free()
	if w.reservation == nil {
		e.queue.reserved = append(e.queue.reserved, w)
	}
	w.reservation = r
	e.calendar.Add(r)
	e.cache.reservationsChanged()
}

// gainsNoShare reports whether a gang has only reserved its own tenant's GPUs, while a heavier
// tenant queues in its tier. If such gangs used up the reservations, the heavier tenant would
// backfill everywhere else and keep its excess. Distant reservations are excluded, because
// more of them would only hinder backfill. The same holds between organizations.
func (e *Engine) gainsNoShare(w *pending) bool {
	if startOf(w.reservation, e.now).Sub(e.now) > tuning.keepPosition || e.cfg.Policy.Arrival {
		return false
	}
	for a := w.tenant; a != nil; a = a.Parent() {
		within := func(t *fairshare.Account) bool { return t == a || t.Parent() == a }
		foreign := func(h reservation.Hold) bool {
			return !slices.ContainsFunc(e.runs.byNode[h.Timeline.Node], func(s *seat) bool { return s.run != nil && within(s.run.tenant) && s.GPUs&h.GPUs != 0 })
		}
		heavier := func(l *line) bool { return l.gpus > 0 && !within(l.tenant) && l.tenant.Heavier(w.tenant) }
		if !slices.ContainsFunc(w.reservation.Holds, foreign) && slices.ContainsFunc(w.tier.lines, heavier) {
			return true
		}
	}
	return false
}

// holder returns the pending gang that has a reservation, or nil if it belongs to a plan.
func (q *pendingQueue) holder(r *reservation.Reservation) *pending {
	if w := q.byID[r.Owner]; w != nil && w.reservation == r {
		return w
	}
	return nil
}

// publishReservations drops the reservations that the last pass did not renew, and reports
// those that are new or have moved.
func (e *Engine) publishReservations() {
	q := e.queue
	q.reserved = slices.DeleteFunc(q.reserved, func(w *pending) bool {
		if !slices.Contains(e.calendar.All(), w.reservation) {
			w.reservation = nil
		}
		return w.reservation == nil
	})
	for _, r := range e.calendar.All() {
		w, at := q.holder(r), startOf(r, e.now)
		if w == nil || w.promise.start.Equal(at) {
			continue
		}
		d := Reserve{ID: w.ID, Start: at}
		switch {
		case w.promise.start.IsZero():
			w.promise.since = e.now
		case at.Before(w.promise.start):
		case e.step.overran:
			d.MovedBy = "overrun"
		case e.step.lostCapacity:
			d.MovedBy = "capacity"
		default:
			d.MovedBy = "order"
		}
		w.promise.start, w.promise.due = at, w.promise.dueAt(at, &e.step)
		e.emit(d)
	}
}
