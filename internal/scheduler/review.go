package scheduler

import (
	"cmp"
	"slices"
	"time"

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

// matureAt is when a run has had its minimum run and saved a checkpoint, so that it may be reclaimed or
// moved. It is the zero time if no checkpoint can be counted on.
func (r *run) matureAt(c *Config) time.Time {
	if !c.Policy.checkpoints(r.spec) {
		return time.Time{}
	}
	minRun := cmp.Or(c.MinRun, max(tuning.longWait, tuning.minRunRestarts*min(r.moveCost(), maxEstimate/tuning.minRunRestarts)))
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

// reviewDue reports whether a gang gets a review now. One that has waited for hours gets fewer, unless it has a guarantee.
func (e *Engine) reviewDue(w *pending, ph phase) bool {
	period := e.cfg.reviewPeriod()
	if ph != byGuarantee && e.now.Sub(w.Submitted) > tuning.slowReviewsAfter {
		period *= tuning.slowReviews
	}
	return w.draining || w.reviewedAt.Equal(e.now) || w.reviewedAt.Before(e.now.Truncate(period))
}

// review replaces a long wait with the least disruptive option that starts the gang much sooner.
func (c *chooser) review() {
	w, e := c.gang, c.e
	if c.best != nil && c.best.action != wait || !e.cfg.displaces() || !e.reviewDue(w, c.phase) {
		return
	}
	expected := e.now.Sub(w.Submitted) // estimates have been wrong for that long
	if c.best != nil && (c.best.delay > expected || w.reservation == nil || !e.awaitsGuess(c.best.reservation)) {
		expected = c.best.delay
	}
	w.reviewedAt = e.now
	urgent := w.draining || c.reclaims(smallest(w.Spec)) && !w.shape.loadMatters
	if w.draining = false; expected <= e.cfg.longWait() && !urgent || !c.allowedToPreempt() {
		return
	}
	if !slices.ContainsFunc(e.runs.byEnd, func(r *run) bool { return urgent || w.tier.outranks(r) || r.spec.Checkpoint != nil }) {
		return
	}
	for upTo := byMove; upTo <= byFairShare+ground(btoi(c.front)); upTo++ {
		for _, z := range c.sizes {
			if z.PerNode == 0 || z.Missing != "" {
				continue
			}
			s := c.newSearch(z, upTo)
			if upTo == byEnd {
				s.patient = expected / time.Duration(2-btoi(urgent))
			}
			if o := s.option(); o != nil && (o.delay <= expected/2 || urgent && o.delay < expected) {
				if c.best, w.draining = o, o.action == wait; w.draining {
					// A new run would be protected in its turn, so only those known to be brief may backfill.
					o.reservation.From = min(o.reservation.From, e.now.Add(tuning.briefRun).UnixNano())
				}
				return
			}
		}
	}
}

// awaitsGuess reports whether a reservation depends on a run whose end is unknown.
func (e *Engine) awaitsGuess(r *reservation.Reservation) bool {
	for v := range e.runs.on(r.Holds) {
		if v.guessed(e.now) {
			return true
		}
	}
	return false
}

// reviewRest reviews each tenant's first gang of each class behind the front of a tier, by fair share.
func (p *pass) reviewRest(t *tier) {
	e := p.e
	mature := func(r *run) bool { at := r.matureAt(&e.cfg); return !at.IsZero() && !at.After(e.now) }
	if !e.step.newPeriod || t.queued == 0 || p.head != nil || !slices.ContainsFunc(e.runs.byEnd, mature) {
		return
	}
	var gangs []*pending
	for _, c := range t.classes {
		for _, q := range c.subqueues {
			if at := slices.IndexFunc(q.All(), func(w *pending) bool { return !w.Held }); at >= 0 && !c.shape.warmup &&
				p.order.remains(q.All()[at]) && e.reviewDue(q.All()[at], byShare) {
				gangs = append(gangs, q.All()[at])
			}
		}
	}
	slices.SortFunc(gangs, func(a, b *pending) int { return p.order.rankOf(a).compare(p.order.rankOf(b)) })
	for _, w := range gangs[:min(len(gangs), tuning.maxReviews)] {
		if !e.runnable(w) { // another gang has taken its quota
			continue
		}
		c := p.choices(w, byShare)
		c.front = false
		if c.review(); c.best != nil {
			p.preempt(w, c.best, byShare)
		}
	}
}
