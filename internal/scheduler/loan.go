package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// A gang that starts at the expense of a pending one holds its GPUs on loan: it backfilled on that gang's
// reservation, used the quota held for it, or took a turn from it. It must yield when its time is up and the
// lender can start, so a false estimate gains nothing.

// loan is the zero value for a run that started in its own right.
type loan struct {
	Lender gang.ID `json:"lender,omitempty"`
	// Due is when its time is up, whether or not it can save.
	Due time.Time `json:"due,omitzero"`
	// Backfill is set if it also yields earlier, once it can be reclaimed.
	Backfill bool `json:"backfill,omitempty"`
	// Until is when reservations expect its GPUs back. It is zero if they expect the run to end first.
	Until time.Time `json:"until,omitzero"`
	// Missed counts the review periods in which the lender was due, and could not take the GPUs back.
	Missed int `json:"missed,omitempty"`
}

// maxMissed is the number of missed returns after which reservations no longer count on a loan. Guarantees
// may protect runs together that they would not protect alone.
const maxMissed = 3

// yieldsAt is when a run on loan may be stopped.
func (r *run) yieldsAt(c *Config, now time.Time) time.Time {
	if mature := r.matureAt(c, now); r.loan.Backfill && !mature.IsZero() {
		return earlier(mature, r.loan.Due)
	}
	return r.loan.Due
}

// owes reports whether a gang may call in a run's loan. Beside the lender, that is any gang whose reservation counts on it.
func (e *Engine) owes(r *run, w *pending) bool {
	switch {
	case r.loan.Lender == "" || !e.cfg.reclaims():
		return false
	case r.loan.Lender == w.ID:
		return true
	}
	expected := !r.loan.Until.IsZero() && r.loan.Until.Sub(e.now) <= e.cfg.reviewPeriod()
	return expected && w.reservation != nil && w.reservation.Overlaps(r.place)
}

// freeAt is when reservations expect a run's GPUs.
func (r *run) freeAt() time.Time {
	if until := r.loan.Until; !until.IsZero() && r.stop == nil {
		return earlier(until, r.end)
	}
	return r.end
}

// lends reports whether a gang could take its reserved GPUs back from a tier.
func (e *Engine) lends(holder *pending, to *tier) bool {
	return holder != nil && (holder.tier.Priority >= to.Priority || e.entitlements().withinGuarantee(holder, smallest(holder.Spec)))
}

// loanFor returns the loan under which a gang would start on a placement, as the pass stands.
func (p *pass) loanFor(w *pending, f *placement.Result) loan {
	e := p.e
	if w.Spec.Pinned || !e.cfg.reclaims() {
		return loan{}
	}
	end := e.timeAt(f.End)
	var first *reservation.Reservation
	for _, res := range e.calendar.All() {
		if (first == nil || res.Start < first.Start) && res.Overlaps(f.Members) && e.lends(e.queue.holder(res), w.tier) {
			first = res
		}
	}
	if first != nil {
		start := startOf(first, e.now)
		return loan{Lender: first.Owner, Due: earlier(end, start).Add(tuning.maxWait), Backfill: true, Until: start}
	}
	if h := w.passedQuotaHold(f.Size.GPUs()); h != nil {
		return loan{Lender: h.gang.ID, Due: earlier(end, e.now.Add(h.window)).Add(tuning.maxWait), Backfill: true}
	}
	for _, lender := range e.queue.displaced {
		if lender != w && lender.tier == w.tier && sharesGPUs(lender.displaced.Lent, f.Members) && !e.cfg.yields(w) {
			return e.turnFrom(lender.ID, end)
		}
	}
	return loan{}
}

// turnFrom is the loan of a gang that takes a turn from another, and is expected to end at a time.
func (e *Engine) turnFrom(lender gang.ID, end time.Time) loan {
	return loan{Lender: lender, Due: earlier(end, e.now.Add(tuning.turn)).Add(tuning.maxWait)}
}

func sharesGPUs(a, b gang.Placement) bool {
	for _, m := range a {
		for _, o := range b {
			if m.Node == o.Node && cluster.MaskOf(m.GPUs)&cluster.MaskOf(o.GPUs) != 0 {
				return true
			}
		}
	}
	return false
}

// putOnLoan puts a new run on loan.
func (e *Engine) putOnLoan(r *run, l loan) {
	if l.Lender == "" {
		return
	}
	r.loan = l
	if !l.Until.IsZero() {
		r.loan.Until = later(l.Until, r.yieldsAt(&e.cfg, e.now))
		e.runs.setEnd(r, r.end)
	}
}

// renewLoans updates, once in each review period, when reservations expect the GPUs on loan.
func (e *Engine) renewLoans() {
	if !e.step.newPeriod {
		return
	}
	for _, r := range slices.Clone(e.runs.byEnd) {
		if r.loan.Lender == "" {
			continue
		}
		if lender := e.lenderOf(r); lender == nil {
			r.loan = loan{}
		} else {
			r.loan.Lender = lender.ID
			r.loan.Missed += btoi(lender.reservation != nil && lender.reservation.Start <= e.now.UnixNano())
			r.loan.Until = e.expectedReturn(r, lender)
		}
		e.runs.setEnd(r, r.end)
	}
}

// lenderOf returns the gang that next needs a run's GPUs, or nil if the loan has ended. A gang that has
// overtaken the lender replaces it. So does another gang that the run passed, once the lender has left the queue.
func (e *Engine) lenderOf(r *run) *pending {
	lender := e.queue.byID[r.loan.Lender]
	if !r.loan.Backfill || lender != nil && lender.reservation == nil {
		return lender
	}
	next := lender
	for _, res := range e.calendar.All() {
		holder := e.queue.holder(res)
		if lender != nil && holder == lender {
			break
		}
		if !e.lends(holder, r.tier) || !res.Overlaps(r.place) || lender == nil && !holder.promise.since.Before(r.began) {
			continue
		}
		if next == nil || res.Start < next.reservation.Start {
			next = holder
		}
	}
	return next
}

// expectedReturn is when a lender should take a run's GPUs back: once the run yields, and the other runs and earlier
// reservations on the lender's reserved GPUs have ended. It is the zero time if the lender does not need them or cannot take them.
func (e *Engine) expectedReturn(r *run, lender *pending) time.Time {
	c := claim{e: e, w: lender, gpus: smallest(lender.Spec), upTo: byLoan}
	if r.loan.Missed >= maxMissed || lender.reservation == nil || !lender.reservation.Overlaps(r.place) || c.mayStop(r).ground == noGround {
		return time.Time{}
	}
	at := later(r.yieldsAt(&e.cfg, e.now), e.periodStart().Add(e.cfg.reviewPeriod()))
	for other := range e.runs.on(lender.reservation.Holds) {
		if other.loan.Lender == "" {
			at = later(at, other.end)
		} else {
			at = later(at, earlier(other.end, other.yieldsAt(&e.cfg, e.now)))
		}
	}
	for _, ahead := range e.calendar.All() {
		if ahead == lender.reservation {
			break
		}
		if ahead.Start <= lender.reservation.Start && ahead.Shares(lender.reservation) && !ahead.Overlaps(r.place) {
			at = later(at, e.timeAt(ahead.Until))
		}
	}
	return at
}

// returnsTurn reports whether a gang would give a turn back, by a checkpoint or by ending.
func (e *Engine) returnsTurn(w *pending) bool {
	return e.cfg.yields(w) || !w.Spec.Pinned && w.shortest <= tuning.turn
}

// lenderBefore returns a gang that has lent its GPUs for a turn, if a gang that would never return them is next.
func (o *ordering) lenderBefore(w *pending) (first *pending) {
	if len(o.e.queue.displaced) == 0 || o.e.returnsTurn(w) {
		return nil
	}
	for _, lender := range o.e.queue.displaced {
		if lender != w && lender.displaced.Lent != nil && lender.tier == w.tier && o.remains(lender) && (first == nil || bySeq(lender, first) < 0) {
			first = lender
		}
	}
	return first
}

// loanOption returns a start, for a gang that can save, on GPUs whose reservations begin after its minimum run.
// It returns nil if there is none.
func (c *chooser) loanOption() *option {
	w, e := c.gang, c.e
	if !e.cfg.yields(w) || !e.shapes.fitsFree(c.sizes) || c.phase != byShare || w.overQuota() || c.order.withinGuarantee(w, smallest(w.Spec)) {
		return nil
	}
	until := e.now.Add(e.cfg.commitment(w)).UnixNano()
	for _, z := range c.sizes {
		if !e.shapes.fits(&z) {
			continue
		}
		mark := e.cluster.Mark()
		c.lanes.hideForbidden(&z)
		e.calendar.FenceWhere(func(r *reservation.Reservation) bool {
			return r.Start < until || !e.lends(e.queue.holder(r), w.tier)
		})
		e.calendar.FenceWindows(e.shapes.latestEnd(c.timing, &z, 0))
		f := e.placer.Place(c.timing, z)
		e.cluster.Rollback(mark)
		if f != nil {
			return &option{action: startNow, target: f}
		}
	}
	return nil
}

// borrow replaces a long wait with a start on reserved GPUs.
func (c *chooser) borrow() {
	if c.best == nil || c.best.action != wait || c.best.delay <= c.e.cfg.longWait() {
		return
	}
	if o := c.loanOption(); o != nil {
		c.best = o
	}
}

// lendRest starts gangs behind the front of a tier on reserved GPUs, by fair share, once in each review period.
func (p *pass) lendRest(t *tier) {
	e := p.e
	if !e.step.newPeriod || p.head != nil || !e.cfg.reclaims() {
		return
	}
	for p.lendNext(t) {
	}
}

// lendNext tries the quickest to yield of each tenant's gangs in each class, and reports whether one started.
func (p *pass) lendNext(t *tier) bool {
	e := p.e
	var gangs []*pending
	for _, c := range t.classes {
		if c.shape.warmup || !e.shapes.fitsFree(c.shape.sizes) {
			continue
		}
		for _, q := range c.subqueues {
			if w := p.quickestToYield(q); w != nil {
				gangs = append(gangs, w)
			}
		}
	}
	slices.SortFunc(gangs, func(a, b *pending) int { return p.order.rankOf(a).compare(p.order.rankOf(b)) })
	for _, w := range gangs {
		c := p.choices(w, byShare)
		if o := c.loanOption(); o != nil {
			p.launch(w, c.adjust(o.target), byShare)
			return true
		}
	}
	return false
}

func (p *pass) quickestToYield(q *subqueue) (quickest *pending) {
	e := p.e
	for _, w := range q.All()[:min(len(q.All()), tuning.maxLookahead)] {
		waited := e.now.Sub(w.Submitted) >= e.cfg.longWait() || !w.shape.loadMatters
		if w.turn == p.order.id || !waited || !e.cfg.yields(w) || !e.waitsForGPUs(w) || w.overQuota() {
			continue
		}
		if quickest == nil || e.cfg.minRun(w.restartCost()) < e.cfg.minRun(quickest.restartCost()) {
			quickest = w
		}
	}
	return quickest
}
