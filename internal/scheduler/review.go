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
	return max(time.Second, min(tuning.maxWait, cmp.Or(c.MinRun, tuning.maxWait)))
}

func (c *Config) reviewPeriod() time.Duration { return min(tuning.reviewPeriod, c.longWait()) }

// periodStart is when the current review period began.
func (e *Engine) periodStart() time.Time { return e.now.Truncate(e.cfg.reviewPeriod()) }

// hasCheckpoint reports whether a gang with some progress can be counted on to save when it is asked to.
func (c *Config) hasCheckpoint(s *gang.Spec, done time.Duration) bool {
	return c.Policy.checkpoints(s) && (done > 0 || s.Checkpoint.Every > 0 || c.Reclaim == ReclaimCheckpointable)
}

// yields reports whether a gang can be reclaimed after its minimum run.
func (c *Config) yields(w *pending) bool {
	return c.reclaims() && !w.Spec.Pinned && c.hasCheckpoint(w.Spec, w.Done)
}

// commitment is how long a gang would hold its GPUs until it ends or yields.
func (c *Config) commitment(w *pending) time.Duration {
	run := w.shortest
	if c.yields(w) {
		run = min(run, max(c.minRun(w.restartCost()), w.tier.Protected))
	}
	return w.timing(time.Time{}).Startup(false) + run
}

func (c *Config) minRun(restart time.Duration) time.Duration {
	return cmp.Or(c.MinRun, max(tuning.maxWait, tuning.minRunRestarts*min(restart, maxEstimate/tuning.minRunRestarts)))
}

// matureAt is when a run has had its minimum run, so that it may be reclaimed or moved. It is the zero time
// if no checkpoint can be counted on. Periodic checkpoints are trusted until the first one is overdue.
func (r *run) matureAt(c *Config, now time.Time) time.Time {
	if !c.Policy.checkpoints(r.spec) {
		return time.Time{}
	}
	every := r.spec.Checkpoint.Every
	trusted := every > 0 && (!c.ConfirmsStarts || r.ran(now) < every)
	if !trusted && !r.reportsSaves && r.done == 0 && c.Reclaim != ReclaimCheckpointable {
		return time.Time{}
	}
	return r.ready.Add(max(c.minRun(r.moveCost()), 2*r.unsavedAfter))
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
	if ph != byGuarantee && e.now.Sub(w.Submitted) > tuning.turn {
		period = tuning.maxDrain
	}
	return w.reviewedAt.Equal(e.now) || w.reviewedAt.Before(e.now.Truncate(period))
}

// review replaces a long wait with the least disruptive option that starts the gang much sooner.
func (c *chooser) review() {
	w, e := c.gang, c.e
	if c.best != nil && c.best.action != wait || !e.cfg.displaces() {
		return
	}
	expected, loanDue := c.expectedWait()
	due := e.reviewDue(w, c.phase)
	if w.draining && (!due || w.reviewedAt.Equal(e.now)) && c.front && c.keepDraining() || !w.draining && !due && !loanDue {
		return
	}
	defer func(was bool) { c.repeat = c.repeat || w.draining != was }(w.draining) // that changes its options
	mayDrain := w.draining || !w.reviewedAt.Equal(e.now)                          // or the passes of one decision could alternate
	urgent := w.draining || loanDue || c.reclaims(smallest(w.Spec)) && !w.shape.loadMatters
	if w.reviewedAt, w.draining = e.now, false; expected <= e.cfg.longWait() && !urgent {
		return
	}
	long := func(r *run) bool { return r.end.Sub(r.began) > cmp.Or(e.cfg.MinRun, tuning.maxDrain) }
	if w.shape.loadMatters && !loanDue && !slices.ContainsFunc(e.runs.byEnd, long) {
		return // among short gangs, the rules for warm lanes bound its wait with fewer loads
	}
	if !c.allowedToPreempt() || !slices.ContainsFunc(e.runs.byEnd, func(r *run) bool { return urgent || w.tier.outranks(r) || r.spec.Checkpoint != nil || e.owes(r, w) }) {
		return
	}
	if !urgent {
		expected /= 2
	}
	if o := c.displaceWithin(expected, mayDrain && c.front && !w.overQuota()); o != nil {
		c.best = o
		if w.draining = o.action == wait; w.draining {
			c.drain(o.reservation)
		}
	}
}

// displaceWithin tries moves, then reclaims too, and then a wait for victims, for a start within some time.
func (c *chooser) displaceWithin(limit time.Duration, mayDrain bool) *option {
	for upTo := byMove; upTo <= byFairShare+ground(btoi(mayDrain)); upTo++ {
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
// rests on a guess. loanDue is set if little but GPUs on loan is in its way.
func (c *chooser) expectedWait() (expected time.Duration, loanDue bool) {
	w, e := c.gang, c.e
	waited := e.now.Sub(w.Submitted)
	if c.best == nil {
		return waited, false
	}
	expected = c.best.delay
	for r := range e.runs.on(c.best.holds) {
		if lent := r.freeAt().Before(r.end); lent || r.guessed(e.now) {
			expected = max(expected, waited, r.end.Sub(e.now)*time.Duration(btoi(lent)))
			loanDue = loanDue || lent && c.best.delay <= e.cfg.reviewPeriod() && e.owes(r, w)
		}
	}
	return expected, loanDue
}

// drain closes a reservation that is near to all but brief gangs, because each new run would be protected in its turn.
func (c *chooser) drain(r *reservation.Reservation) {
	if now := c.e.now; r.Start <= now.Add(tuning.maxDrain).UnixNano() {
		r.From = min(r.Start, now.Add(tuning.reviewPeriod).UnixNano())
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
		return w.turn != p.order.id && (e.runnable(w) || e.waitsForGPUs(w) && w.tenant.Excess(w.fewestGPUs()) == 0)
	}
	next := func(q *subqueue) *pending {
		at := slices.IndexFunc(q.All(), func(w *pending) bool { return !w.Held && w.plan == nil })
		if at < 0 || q.class.shape.warmup || !eligible(q.All()[at]) || !e.reviewDue(q.All()[at], byShare) {
			return nil
		}
		return q.All()[at]
	}
	var gangs []*pending
	for _, c := range t.classes {
		for _, q := range c.subqueues {
			if w := next(q); w != nil {
				gangs = append(gangs, w)
			}
		}
	}
	for failed := 0; len(gangs) > 0 && failed < tuning.maxReviews; {
		w := slices.MinFunc(gangs, func(a, b *pending) int { return p.order.rankOf(a).compare(p.order.rankOf(b)) })
		gangs = slices.DeleteFunc(gangs, func(o *pending) bool { return o == w })
		q := w.subqueue
		if !eligible(w) || !p.reviewBehindFront(w) { // another gang may have taken its quota
			failed++
		} else if behind := next(q); behind != nil {
			gangs = append(gangs, behind)
		}
	}
}

// reviewBehindFront reports whether a review started the gang, or preempted for it.
func (p *pass) reviewBehindFront(w *pending) bool {
	c := p.choices(w, byShare)
	c.front = false
	c.review()
	switch {
	case c.best == nil:
		return false
	case c.best.action == startNow:
		p.launch(w, c.adjust(c.best.target), byShare)
	default:
		p.preempt(w, c.best, byShare)
	}
	return true
}
