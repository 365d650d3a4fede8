package scheduler

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// pass is one run of the pipeline over the queue. Reservations last for one pass.
type pass struct {
	e      *Engine
	order  *ordering
	fronts []front // by the rank of the tier
	// actions counts the starts, preemptions and resizes.
	actions int
	// passedOver is set once a gang has been left waiting, and repeat if an action may
	// have changed the options of such a gang.
	passedOver, repeat bool
	// last is set if no pass may follow.
	last bool
	// searched limits backfill to one victim search, or one warm-up, per class between actions.
	searched map[searchKey]bool
	// obstacles holds the reasons of the front gangs that have their own.
	obstacles map[*pending]obstacle
	// lender is the gang that last got its turn early, which puts it at the front.
	lender *pending
	// head is the gang that blocks all others under a policy without backfill.
	head    *pending
	chooser chooser
}

// searchKey identifies gangs with the same possible victims. tenant is set for a guarantee.
type searchKey struct {
	class  *class
	tenant *fairshare.Account
}

// obstacle is why a gang does not start on free GPUs. The zero value is none.
type obstacle struct {
	code gang.Code
	by   gang.ID
}

// resetCalendar drops all reservations except those of plans.
func (e *Engine) resetCalendar() {
	e.calendar.Reset(e.now)
	for _, p := range e.plans.all {
		e.calendar.Add(p.reservation(e.queue.byID[p.owner]))
	}
	e.cache.reservationsChanged()
}

func newPass(e *Engine, number int) *pass {
	e.resetCalendar()
	e.holdQuotas()
	return &pass{
		e: e, last: number == tuning.maxPasses, order: newOrdering(e, e.runnable),
		fronts:   make([]front, len(e.tiers)),
		searched: make(map[searchKey]bool), obstacles: make(map[*pending]obstacle),
	}
}

// run gives the gangs their turns, and reports whether another pass is needed.
func (p *pass) run() (repeat bool) {
	o := p.order
	p.serveOrganizations()
	for _, t := range p.e.tiers {
		for w := o.guaranteed(t); w != nil && p.head == nil; w = o.guaranteed(t) {
			p.turn(o.take(w), byGuarantee)
		}
	}
	for _, t := range p.e.tiers {
		for w, ph := o.entitled(t); w != nil && p.head == nil; w, ph = o.entitled(t) {
			if blocked := p.turn(o.take(w), ph); blocked {
				break
			}
		}
	}
	served := p.e.tiers
	for i, t := range p.e.tiers {
		p.serve(t)
		p.lendRest(t)
		if p.reviewRest(t); p.repeat && !p.last {
			return true // the lower tiers get their turns in the next pass
		}
		if !p.last && p.bypassLateVictim(t) {
			return true
		}
		if p.declinesFreeGPUs(t) {
			served = served[:i+1]
			break
		}
	}
	p.grow(served)
	p.moveToFaster(served)
	return p.repeat
}

// serve gives a tier's gangs their turns by fair share.
func (p *pass) serve(t *tier) {
	rest := newBackfill(p, t)
	for p.head == nil && t.queued > 0 {
		w := p.order.take(p.order.ahead(t))
		switch {
		case w != nil:
		case p.frontOpen(t):
			w = p.order.take(p.order.first(t))
		default:
			p.passedOver = true
			w = rest.next()
			if w != nil && !p.order.remains(w) { // it has had its turn as a lender
				continue
			}
			if w != nil && p.atFront(t, w.shape) {
				p.order.take(w)
			}
		}
		if w == nil {
			return
		}
		for lender := p.order.lenderBefore(w); lender != nil; lender = p.order.lenderBefore(w) {
			p.lender = p.order.take(lender)
			p.turn(lender, byShare)
		}
		if p.e.runnable(w) {
			p.turn(w, byShare)
		}
	}
}

// turn takes a gang's cheapest option, and reports whether the gang is blocked.
func (p *pass) turn(w *pending, ph phase) (blocked bool) {
	c := p.choices(w, ph)
	best := c.choose()
	switch {
	case best != nil && best.action == startNow:
		p.launch(w, c.adjust(best.target), ph)
		return false
	case best != nil && best.action == preempt:
		p.preempt(w, best, ph)
		return false
	}
	if p.passedOver = true; w.Spec.Warmup {
		return false
	}
	if best == nil && (c.front || ph == byGuarantee) && w.overQuota() { // it blocks no gang, and those like it would fare no better
		w.subqueue.skipped, w.subqueue.skippedFrom = p.order.id, w.shortest/2
		return false
	}
	if best != nil && c.drainsTooLong(best.reservation) {
		w.turn = 0 // it gets another turn in its tier
		return true
	}
	if c.front {
		p.obstacles[w] = c.reason()
		w.flag()
	}
	if best != nil {
		if p.reserve(w, best.reservation, ph); w.leadsOrganization() {
			return true // it uses none of its tier's reservations
		}
		if p.fronts[w.tier.rank].extra < tuning.extraReservations && p.e.gainsNoShare(w) {
			p.fronts[w.tier.rank].extra++
			return true
		}
	}
	if p.countBlocked(w); p.e.cfg.Policy.NoBackfill {
		p.head = w
	}
	return true
}

// acted notes a start, a preemption or a resize.
func (p *pass) acted() {
	p.actions++
	p.repeat = p.e.holdQuotas() || p.repeat || p.passedOver || slices.ContainsFunc(p.e.tiers, p.order.behind)
	clear(p.searched)
	clear(p.order.urgent)
}

func (p *pass) launch(w *pending, f *placement.Result, ph phase) {
	r := p.e.start(w, f, ph, p.loanFor(w, f))
	for _, res := range p.e.calendar.All() {
		if holder := p.e.queue.holder(res); holder != nil {
			r.overtake(holder)
		}
	}
	p.acted()
}

// commit adds a plan. w is its owner, unless that is running.
func (p *pass) commit(made *plan, w *pending) {
	p.e.plans.add(made)
	p.e.calendar.Add(made.reservation(w))
	p.e.cache.reservationsChanged()
	p.acted()
}

// declinesFreeGPUs reports whether one of a tier's gangs could start on unreserved GPUs, and
// waits to avoid a load although its warm lanes are not due before that load would end.
// Lower tiers must then wait as well, or they would start before it.
func (p *pass) declinesFreeGPUs(t *tier) bool {
	e := p.e
	if e.cluster.GPUs(cluster.Free) == 0 || !e.models.keepsWarm() {
		return false
	}
	defer e.cluster.Rollback(e.cluster.Mark())
	e.calendar.Fence(reservation.Never)
	for _, c := range t.classes {
		if !c.shape.loadMatters || c.gpus == 0 || !e.shapes.fitsFree(c.shape.sizes) {
			continue
		}
		for _, q := range c.subqueues {
			if slices.ContainsFunc(q.All()[:min(len(q.All()), tuning.maxLookahead)], p.declines) {
				return true
			}
		}
	}
	return false
}

func (p *pass) declines(w *pending) bool {
	e := p.e
	if r := w.reservation; r != nil && slices.Contains(e.calendar.All(), r) && r.Start < e.now.Add(w.shape.load).UnixNano() {
		return false
	}
	if !e.runnable(w) {
		return false
	}
	defer e.cluster.Rollback(e.cluster.Mark())
	e.calendar.FenceWindows(e.now.Add(w.shape.load + w.shortest).UnixNano())
	return e.shapes.fitsFree(w.allowedSizes())
}
