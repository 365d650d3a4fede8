package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// lease records that a run backfilled on reserved GPUs. Once it can be reclaimed, the holders of those
// reservations may stop it, whatever its share. A gang that has saved before can therefore use
// reserved GPUs although it would not end in time.
type lease struct {
	Holders []gang.ID `json:"holders,omitempty"`
	// Until is when it is expected to yield, or zero if it was expected to end first.
	Until time.Time `json:"until,omitzero"`
}

// leasedFrom reports whether a run backfilled on a gang's reservation during the gang's present wait.
func (r *run) leasedFrom(w *pending) bool {
	return w.queued() && w.reservation != nil && slices.Contains(r.lease.Holders, w.ID) && !r.began.Before(w.promise.since)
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

// renewLease extends a lease by a review period if it is due, and ends it if no holder has a reservation.
func (e *Engine) renewLease(r *run) {
	switch next := e.periodStart().Add(e.cfg.reviewPeriod()); {
	case r.lease.Until.IsZero():
		return
	case !slices.ContainsFunc(r.lease.Holders, func(id gang.ID) bool { return r.leasedFrom(e.queue.byID[id]) }):
		r.lease.Until = time.Time{}
	case r.lease.Until.Before(next):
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
	startup := c.timing.Startup(false)
	until := e.now.Add(startup + max(e.cfg.minRun(startup+w.Spec.Checkpoint.Cost), w.tier.Protected, w.tier.earnedBy(w.Lost))).UnixNano()
	for _, z := range c.sizes {
		if !e.shapes.fits(&z) {
			continue
		}
		mark := e.cluster.Mark()
		c.lanes.hideForbidden(&z)
		e.calendar.Fence(until)
		e.calendar.FenceWindows(e.shapes.latestEnd(c.timing, &z, 0))
		f := e.placer.Place(c.timing, z)
		if e.cluster.Rollback(mark); f != nil {
			return &option{action: startNow, target: f}
		}
	}
	return nil
}
