package scheduler

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// forRoom stands for the codes that are found at the end of a decision: what
// room there is, and who took it.
const forRoom gang.Code = ""

// waits notes why a gang waits: a code, or forRoom.
func (e *Engine) waits(w *waiter, code gang.Code) verdict {
	w.why = code
	return idle
}

// standsAside is the code of a gang that waits for another thing than room, and
// so blocks nobody; empty for others.
func (e *Engine) standsAside(w *waiter, sizes []placement.Size) gang.Code {
	switch {
	case w.Held:
		return gang.CodeHeld
	case w.plan != nil: // which counts against the cap already
		return gang.CodeVictims
	case len(sizes) == 0:
		return gang.CodeQuota
	case e.now.Before(w.NotBefore):
		return gang.CodeBackoff
	}
	return ""
}

// OmitWaits stops the engine from tracking why gangs are pending, which costs time in
// proportion to the queue. Wait decisions and reasons are then unavailable; all other
// decisions are unchanged.
func (e *Engine) OmitWaits() { e.omitWaits = true }

// tellCodes tells why gangs wait, where that is news. Most wait for what all of
// their shape wait for: that is found once, and told of all of them together.
// Those are looked at one by one who may wait for something else.
func (e *Engine) tellCodes() {
	if e.cfg.Policy.NoBackfill {
		for _, t := range e.tiers {
			e.lookAtAll(t, nil)
		}
	}
	e.lookAtShapes()
	e.lookAtTenants()
	looked := e.looked
	e.looked, e.spare = e.spare[:0], looked // who has a code of its own is looked at again
	changed := e.changed[:0]
	for _, w := range looked {
		w.seen = false
		if w.class != nil && e.changes(w) { // it still waits
			changed = append(changed, w)
		}
	}
	slices.SortFunc(changed, byLine)
	for _, w := range changed {
		e.decide(Wait{IDs: []gang.ID{w.ID}, Code: w.code, For: w.ahead})
	}
	clear(looked)
	clear(changed)
	e.changed = changed
	e.tellClasses()
}

func byLine(a, b *waiter) int {
	return cmp.Or(cmp.Compare(a.tier.rank, b.tier.rank), cmp.Compare(a.tenant.Name, b.tenant.Name), cmp.Compare(a.Seq, b.Seq))
}

// changes finds the code of one gang, and reports whether that is news.
func (e *Engine) changes(w *waiter) bool {
	before := w.told()
	w.subqueue.own -= btoi(w.own)
	w.code, w.own = e.findCode(w)
	w.subqueue.own += btoi(w.own)
	w.judged, w.subqueue.judged = e.decision, e.decision
	if w.own {
		e.look(w)
	}
	return w.code != before
}

// told is the code that a gang was told last.
func (w *waiter) told() gang.Code {
	if w.own {
		return w.code
	}
	return w.class.code
}

// tellClasses tells those together who have no code of their own.
func (e *Engine) tellClasses() {
	for _, t := range e.tiers {
		for _, p := range t.classes {
			if p.next == p.code {
				continue
			}
			if p.code = p.next; p.code == "" {
				continue // each has its own
			}
			if ids := p.told(e.decision); len(ids) > 0 {
				e.decide(Wait{IDs: ids, Code: p.code})
			}
		}
	}
}

// look has the code of a gang found by itself at the end of this decision, or of
// the next one.
func (e *Engine) look(w *waiter) {
	if !w.seen && !e.omitWaits {
		w.seen = true
		e.looked = append(e.looked, w)
	}
}

// lookAtAll looks at the gangs of a tier, of one tenant unless that is nil.
func (e *Engine) lookAtAll(t *tier, of *fairshare.Account) {
	for _, l := range t.lines {
		if of == nil || l.tenant == of {
			for _, w := range l.All() {
				e.look(w)
			}
		}
	}
}

// lookAtShapes finds for each class the code that its gangs have in common. It
// looks at those of classes of which only some would delay others.
func (e *Engine) lookAtShapes() {
	e.findLosers()
	for _, s := range e.shapes {
		for _, p := range s.classes {
			if p.next = e.common(p); p.next == "" {
				e.lookAtClass(p)
			}
		}
	}
}

// common is the code of the gangs of a class that have none of their own; empty
// where each has its own.
func (e *Engine) common(p *class) gang.Code {
	switch s := p.shape; {
	case s.pooled:
		return e.pooledCode(p, "")
	case s.longRound == e.round && p.least < s.long:
		return ""
	case s.longRound == e.round:
		return s.longWhy
	case p.lostIn == e.room:
		return gang.CodeFairShare
	default:
		return e.shapeCode(s)
	}
}

// findLosers notes the classes whose gangs would have fitted when this decision
// began, and that lost that room to another tenant of their tier.
func (e *Engine) findLosers() {
	if e.cfg.Policy.Arrival || len(e.begun) == 0 {
		return
	}
	mark := e.cluster.Mark()
	for _, r := range e.begun {
		e.selector.Vacate(r)
	}
	for _, s := range e.shapes {
		if s.pooled || s.failed == e.room && s.failedIn < e.decision || // it did not fit even then
			!slices.ContainsFunc(s.sizes, func(z placement.Size) bool { return e.placer.Fits(e.placer.Relax(z.Request), cluster.Free) }) {
			continue
		}
		for _, p := range s.classes {
			e.lose(p)
		}
	}
	e.cluster.Rollback(mark)
}

// lose notes that a class lost its room to those who started in its tier: if these
// are of one tenant, then its own gangs did not.
func (e *Engine) lose(p *class) {
	var to *fairshare.Account
	several, any := false, false
	for _, r := range e.begun {
		if r.tier == p.tier {
			several = several || any && r.tenant != to
			to, any = r.tenant, true
		}
	}
	if !any {
		return
	}
	if !several && p.lostIn != e.room && len(p.tenants) == 1 && p.tenants[0] == to {
		return // nobody else waits there, and so nobody lost
	}
	if several || p.lostIn == e.room && p.spared != to {
		to = nil
	}
	if p.spared != to || p.lostIn != e.room {
		e.lookAtSubqueue(p, p.spared)
		e.lookAtSubqueue(p, to)
	}
	p.lostIn, p.lostAt, p.spared = e.room, e.decision, to
}

// lostToShare reports whether a gang would have fitted if another tenant of its
// tier had not taken the room, and there has been none since.
func (e *Engine) lostToShare(w *waiter) bool {
	p := w.class
	return p.lostIn == e.room && p.spared != w.tenant && w.entered <= p.lostAt
}

func (e *Engine) lookAtSubqueue(p *class, of *fairshare.Account) {
	if of == nil {
		return
	}
	if at, found := p.find(of.Name); found {
		for _, w := range p.subqueues[at].All() {
			e.look(w)
		}
	}
}

func (e *Engine) lookAtClass(p *class) {
	for _, s := range p.subqueues {
		for _, w := range s.All() {
			e.look(w)
		}
	}
}

// lookAtTenants looks at the gangs of tenants whose cap may hold them back, or
// no longer does.
func (e *Engine) lookAtTenants() {
	for _, t := range e.limited {
		if uses := t.Running + t.Planned; uses != t.Reported {
			t.Reported = uses
			for _, tier := range e.tiers {
				e.lookAtAll(tier, t)
			}
		}
	}
}

// findCode finds why a gang waits, and whether that is its own, and not the code
// of its shape.
func (e *Engine) findCode(w *waiter) (code gang.Code, own bool) {
	own = true
	code = e.standsAside(w, e.withinCap(w))
	switch {
	case code != "":
	case w.round == e.round && w.why != forRoom:
		code = w.why
	case w.round != e.round && e.head != nil:
		code, w.ahead = gang.CodeReservedOther, e.head.ID
	default:
		code = e.codeFor(w)
		own = code != w.class.next
	}
	if code != gang.CodeReservedOther {
		w.ahead = ""
	}
	return code, own
}

// codeFor is why a gang has no room now.
func (e *Engine) codeFor(w *waiter) gang.Code {
	if w.shape.pooled {
		return e.pooledCode(w.class, w.ID)
	}
	if e.tooLong(w) {
		return w.shape.longWhy
	}
	if e.lostToShare(w) {
		return gang.CodeFairShare // until there is room again
	}
	return e.shapeCode(w.shape)
}

// shapeCode is why a shape has no room, found once for a state of the cluster.
func (e *Engine) shapeCode(s *shape) gang.Code {
	if s.coded != e.cluster.Version() {
		s.coded, s.code = e.cluster.Version(), e.placer.WaitCode(s.sizes[0].Request)
		if s.pooled && e.placer.Fits(e.placer.Relax(s.sizes[0].Request), cluster.Free) {
			s.code = gang.CodeWarmLane
		}
	}
	return s.code
}
