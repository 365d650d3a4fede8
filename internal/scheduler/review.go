package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// A review is a wider victim search for a gang that faces a long wait. It may move runs, reclaim them for
// fair share, or drain GPUs until their runs can be displaced. It examines every run, so a gang
// gets one when it reaches the front of its tier, and then one in each review period.

func (c *Config) displaces() bool    { return !c.Policy.Arrival && !c.Policy.NoPreemption }
func (c *Config) reclaims() bool     { return c.Reclaim != ReclaimNone && c.displaces() }
func (c *Config) consolidates() bool { return c.Consolidate && c.displaces() }

// longWait is the wait from which a gang is reviewed.
func (c *Config) longWait() time.Duration {
	return max(time.Second, min(tuning.longWait, cmp.Or(c.MinRun, tuning.longWait)))
}

func (c *Config) reviewPeriod() time.Duration { return min(tuning.reviewPeriod, c.longWait()) }

// periodStart is when the current review period began.
func (e *Engine) periodStart() time.Time { return e.now.Truncate(e.cfg.reviewPeriod()) }

// reclaimable reports whether a gang can be expected to give GPUs back.
func (c *Config) reclaimable(s *gang.Spec) bool {
	return c.reclaims() && c.Policy.checkpoints(s) && !s.Pinned
}

func (c *Config) minRun(restart time.Duration) time.Duration {
	return cmp.Or(c.MinRun, max(tuning.longWait, tuning.minRunRestarts*min(restart, maxEstimate/tuning.minRunRestarts)))
}

// matureAt is when a run has had its minimum run and saved a checkpoint, so that it may be reclaimed or
// moved. It is the zero time if no checkpoint can be counted on.
func (r *run) matureAt(c *Config) time.Time {
	if !c.Policy.checkpoints(r.spec) {
		return time.Time{}
	}
	minRun := max(c.minRun(r.moveCost()), 2*r.unsavedAfter)
	switch every := r.spec.Checkpoint.Every; {
	case r.reportsSaves || r.done > 0 || c.Reclaim == ReclaimCheckpointable:
		return r.ready.Add(minRun)
	case every > 0 && !c.ConfirmsStarts: // periodic checkpoints are assumed, not reported
		return r.ready.Add(max(minRun, every))
	}
	return time.Time{}
}

// moveCost is the time that a run with checkpoints loses if it saves and restarts on cold GPUs.
func (r *run) moveCost() time.Duration {
	return r.saveTime() + max(r.spec.Checkpoint.Restore, r.shape.load, r.ready.Sub(r.began))
}

// restartCost is moveCost for a gang that has not started.
func (w *pending) restartCost() time.Duration {
	if c := w.Spec.Checkpoint; c != nil {
		return c.Cost + max(c.Restore, w.shape.load)
	}
	return w.shape.load
}

// reviewDue reports whether a gang gets a review now. One that has waited for hours gets fewer, unless it has a guarantee.
func (e *Engine) reviewDue(w *pending, ph phase) bool {
	period := e.cfg.reviewPeriod()
	if ph != byGuarantee && e.now.Sub(w.Submitted) > tuning.slowReviewsAfter {
		period *= tuning.slowReviews
	}
	return w.reviewedAt.Equal(e.now) || w.reviewedAt.Before(e.now.Truncate(period))
}

// review replaces a long wait with the least disruptive option that starts the gang much sooner.
func (c *chooser) review() {
	w, e := c.gang, c.e
	if c.best != nil && c.best.action != wait || !e.cfg.displaces() {
		return
	}
	expected, leaseDue := c.expectedWait()
	due := e.reviewDue(w, c.phase)
	if w.draining && (!due || w.reviewedAt.Equal(e.now)) && c.front && c.keepDraining() || !w.draining && !due && !leaseDue {
		return
	}
	defer func(was bool) { c.repeat = c.repeat || w.draining != was }(w.draining) // that changes its options
	urgent := w.draining || leaseDue || c.reclaims(smallest(w.Spec)) && !w.shape.loadMatters
	if w.reviewedAt, w.draining = e.now, false; expected <= e.cfg.longWait() && !urgent {
		return
	}
	long := func(r *run) bool { return r.end.Sub(r.began) > cmp.Or(e.cfg.MinRun, tuning.maxDrain) }
	if w.shape.loadMatters && !slices.ContainsFunc(e.runs.byEnd, long) {
		return // among short gangs, the rules for warm lanes bound its wait with fewer loads
	}
	if o := c.leaseOption(); o != nil {
		c.best = o
		return
	}
	if !c.allowedToPreempt() || !slices.ContainsFunc(e.runs.byEnd, func(r *run) bool { return urgent || w.tier.outranks(r) || r.spec.Checkpoint != nil }) {
		return
	}
	if !urgent {
		expected /= 2
	}
	if o := c.displaceWithin(expected); o != nil {
		c.best = o
		if w.draining = o.action == wait; w.draining {
			c.drain(o.reservation)
		}
	}
}

// displaceWithin tries moves, then reclaims too, and then a wait for victims, for a start within some time.
func (c *chooser) displaceWithin(limit time.Duration) *option {
	for upTo := byMove; upTo <= byFairShare+ground(btoi(c.front && !c.gang.overQuota())); upTo++ {
		for _, z := range c.sizes {
			if z.PerNode == 0 || z.Missing != "" {
				continue
			}
			s := c.newSearch(z, upTo)
			if upTo == byEnd {
				s.patient = limit
			}
			if o := s.option(); o != nil && o.delay < limit {
				return o
			}
		}
	}
	return nil
}

// expectedWait is the time until the gang's reservation, or its wait so far if that is longer and the reservation
// rests on a guess. leaseDue is set if little but its leased GPUs is in its way.
func (c *chooser) expectedWait() (expected time.Duration, leaseDue bool) {
	w, e := c.gang, c.e
	waited := e.now.Sub(w.Submitted)
	if c.best == nil {
		return waited, false
	}
	expected = c.best.delay
	for r := range e.runs.on(c.best.holds) {
		if leased := r.freeAt().Before(r.end); leased || r.guessed(e.now) {
			expected = max(expected, waited, r.end.Sub(e.now)*time.Duration(btoi(leased)))
			leaseDue = leaseDue || leased && c.best.delay <= e.cfg.reviewPeriod() && r.leasedFrom(w)
		}
	}
	return expected, leaseDue
}

// drain closes a reservation that is near to all but brief gangs, because each new run would be protected in its turn.
func (c *chooser) drain(r *reservation.Reservation) {
	if now := c.e.now; r.Start <= now.Add(tuning.turn).UnixNano() {
		r.From = min(r.Start, now.Add(tuning.briefRun).UnixNano())
	}
}

// keepDraining keeps the reservation of the last review, unless it is due or something is in its way.
func (c *chooser) keepDraining() bool {
	e, last := c.e, c.gang.reservation
	if last == nil || last.Start <= e.now.UnixNano() || e.step.lostCapacity || e.step.reconfigured ||
		reservation.HitsWindow(last.Holds, last.Until) || e.calendar.Conflict(gang.Need{}, last.Holds, last.Until) != nil {
		return false
	}
	r := &reservation.Reservation{From: last.Start, Start: last.Start, Until: last.Until, Holds: last.Holds}
	c.drain(r)
	c.best = &option{action: wait, reservation: r}
	return true
}

// reviewRest reviews each tenant's first gang of each class behind the front of a tier, by fair share.
func (p *pass) reviewRest(t *tier) {
	e := p.e
	old := func(r *run) bool { return r.ran(e.now) >= e.cfg.longWait() }
	if !e.step.newPeriod || t.queued == 0 || p.head != nil || !slices.ContainsFunc(e.runs.byEnd, old) {
		return
	}
	eligible := func(w *pending) bool { // the tenants of an organization also compete for its quota
		return w.turn != p.order.id && (e.runnable(w) || e.waitsForGPUs(w) && w.quotaExcess(w.tenant, w.fewestGPUs()) == 0)
	}
	var gangs []*pending
	for _, c := range t.classes {
		for _, q := range c.subqueues {
			if at := slices.IndexFunc(q.All(), func(w *pending) bool { return !w.Held }); at >= 0 && !c.shape.warmup &&
				eligible(q.All()[at]) && e.reviewDue(q.All()[at], byShare) {
				gangs = append(gangs, q.All()[at])
			}
		}
	}
	slices.SortFunc(gangs, func(a, b *pending) int { return p.order.rankOf(a).compare(p.order.rankOf(b)) })
	for _, w := range gangs[:min(len(gangs), tuning.maxReviews)] {
		if !eligible(w) { // another gang has taken its quota
			continue
		}
		c := p.choices(w, byShare)
		c.front = false
		if c.review(); c.best != nil && c.best.action == startNow {
			p.launch(w, c.adjust(c.best.target), byShare)
		} else if c.best != nil {
			p.preempt(w, c.best, byShare)
		}
	}
}
