package scheduler

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// promise is the start that a gang was last told, with what is needed to bound the delay
// that wrong estimates can cause.
//
// Backfill relies on estimates, and a run that outlasts its estimate is not stopped. A gang
// is therefore due at its reserved start, and becomes due later whenever that start moves,
// unless the cause is an overrun by a gang that backfilled past it. Once it has been due for
// a few minutes it is late, and keeps the GPUs that it has reserved (mustClose).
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
func (p *pass) reserve(w *pending, r *reservation.Reservation, ph phase) {
	e := p.e
	wasClosed := w.reservation != nil && w.reservation.From == math.MinInt64
	switch {
	case w.draining:
	case e.mayStayOpen(w, r):
		r.From = r.Start
	case (ph != byShare || p.amongFirst(1, w.tier, w.shape)) && e.mustClose(w, r):
		r.From = math.MinInt64
	}
	if closed := r.From == math.MinInt64; closed != wasClosed && !w.draining && (closed || e.mayStayOpen(w, r)) {
		p.repeat = true // its options depend on whether it keeps these GPUs
	}
	r.Owner, r.Need, r.Idle = w.ID, w.Spec.NodeNeed(), r.Free()
	if w.reservation == nil {
		e.queue.reserved = append(e.queue.reserved, w)
	}
	w.reservation = r
	e.calendar.Add(r)
	e.cache.reservationsChanged()
}

// mustClose reports whether backfill on a gang's reserved GPUs must stop, so that it starts within the longest run
// on them. That holds for a first blocked gang that backfill has delayed, and for an organization's leader. But backfill is not
// the obstacle beside a run that was there before the gang, and that the gang cannot stop.
func (e *Engine) mustClose(w *pending, r *reservation.Reservation) bool {
	since, late := w.orgLeaderSince, w.leadsOrganization()
	if !late {
		since = cmp.Or(w.promise.since, e.now)
		late = e.now.Sub(w.promise.dueAt(startOf(r, e.now), &e.step)) >= min(w.estimate-w.Done, tuning.defaultEstimate)
	}
	c := claim{e: e, w: w, gpus: smallest(w.Spec), guaranteed: w.leadsOrganization()}
	for v := range e.runs.on(r.Holds) {
		older := v.began.Before(since) || v.began.Equal(since) && !v.backfilled && !c.guaranteed
		if older && v.stop == nil && (!c.guaranteed || c.judge(v, false).ground == noGround) {
			return false
		}
		late = late || v.ran(e.now) > tuning.maxWait && v.overran(e.now)
	}
	return late
}

// mayStayOpen reports whether a reservation is distant, and all backfill on it can be made to yield.
func (e *Engine) mayStayOpen(w *pending, r *reservation.Reservation) bool {
	if startOf(r, e.now).Sub(e.now) <= tuning.maxDrain || w.leadsOrganization() || !e.cfg.reclaims() {
		return false
	}
	for v := range e.runs.on(r.Holds) {
		if v.backfilled && v.spec.Pinned {
			return false
		}
	}
	return true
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
		within := a.Includes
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
