package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// lease records that a run backfilled on reserved GPUs. Once it can be reclaimed, the holders of those
// reservations may stop it, whatever its share. A gang that has saved before can
// therefore use reserved GPUs although it would not end in time.
type lease struct {
	Holders []gang.ID `json:"holders,omitempty"`
	// Until is when it is expected to yield, or zero if it was expected to end first.
	Until time.Time `json:"until,omitzero"`
	// Overdue counts the review periods in which a holder was due, and did not reclaim it.
	Overdue int `json:"overdue,omitempty"`
}

// leasedFrom reports whether a run backfilled on a gang's reservation during the gang's present wait.
func (r *run) leasedFrom(w *pending) bool {
	return w.queued() && w.reservation != nil && slices.Contains(r.lease.Holders, w.ID) &&
		(!r.lease.Until.IsZero() || !r.began.Before(w.promise.since) && w.tier.Priority >= r.tier.Priority)
}

// freeAt is when reservations expect a run's GPUs.
func (r *run) freeAt() time.Time {
	if until := r.lease.Until; !until.IsZero() && until.Before(r.end) && r.stop == nil {
		return until
	}
	return r.end
}

// noteLease follows a start on GPUs that may be part of a reservation.
func (e *Engine) noteLease(r *run, res *reservation.Reservation) {
	if r.spec.Checkpoint == nil || !e.cfg.reclaims() || !res.Overlaps(r.place) {
		return
	}
	r.lease.Holders = append(r.lease.Holders, res.Owner)
	if at := startOf(res, e.now); at.Before(r.freeAt()) && at.After(e.now) {
		r.lease.Until = at
		e.runs.setEnd(r, r.end)
	}
}

// inheritLeases makes a gang a holder of the leases on which its new reservation is the first to count. It reports whether there were any.
func (e *Engine) inheritLeases(w *pending, res *reservation.Reservation, ph phase) (any bool) {
	for r := range e.runs.on(res.Holds) {
		overlaps := func(o *reservation.Reservation) bool { return o.Overlaps(r.place) }
		if r.freeAt().Before(r.end) && (ph != byShare || w.tier.Priority >= r.tier.Priority) &&
			!slices.Contains(r.lease.Holders, w.ID) && !slices.ContainsFunc(e.calendar.All(), overlaps) {
			waiting := slices.DeleteFunc(slices.Clone(r.lease.Holders), func(id gang.ID) bool { return !e.Waits(id) })
			r.lease.Holders, any = append(waiting, w.ID), true
		}
	}
	return any
}

// maxOverdue is the number of review periods after which reservations no longer count on a lease that is due.
const maxOverdue = 3

// renewLease extends a lease by a review period if it is due, for as long as a holder can be expected to reclaim the run.
func (e *Engine) renewLease(r *run) {
	if r.lease.Until.IsZero() {
		return
	}
	reclaimable, due := false, false
	for _, id := range r.lease.Holders {
		if w := e.queue.byID[id]; r.leasedFrom(w) {
			c := claim{e: e, w: w, gpus: smallest(w.Spec), upTo: byFairShare}
			reclaimable, due = reclaimable || c.mayStop(r).ground != noGround, due || w.reservation.Start <= e.now.UnixNano()
		}
	}
	next := e.periodStart().Add(e.cfg.reviewPeriod())
	if r.lease.Overdue += btoi(due); !reclaimable || r.lease.Overdue > maxOverdue {
		r.lease.Until = time.Time{}
	} else if r.lease.Until.Before(next) {
		r.lease.Until = next
	}
	e.runs.setEnd(r, r.end)
}

// leaseOption returns a start on GPUs whose reservations begin after the gang's minimum run, or nil.
func (c *chooser) leaseOption() *option {
	w, e := c.gang, c.e
	if w.Done == 0 || !e.cfg.reclaimable(w.Spec) || c.phase != byShare || w.overQuota() || c.order.withinGuarantee(w, smallest(w.Spec)) {
		return nil
	}
	until := e.now.Add(c.timing.Startup(false) + max(e.cfg.minRun(w.restartCost()), w.tier.Protected, w.tier.earnedBy(w.Lost))).UnixNano()
	for _, z := range c.sizes {
		if !e.shapes.fits(&z) {
			continue
		}
		mark := e.cluster.Mark()
		c.lanes.hideForbidden(&z)
		e.calendar.FenceWhere(func(r *reservation.Reservation) bool {
			holder := e.queue.holder(r)
			return r.From < until || holder == nil || holder.tier.Priority < w.tier.Priority
		})
		e.calendar.FenceWindows(e.shapes.latestEnd(c.timing, &z, 0))
		f := e.placer.Place(c.timing, z)
		if e.cluster.Rollback(mark); f != nil {
			return &option{action: startNow, target: f}
		}
	}
	return nil
}
