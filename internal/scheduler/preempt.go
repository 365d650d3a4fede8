package scheduler

import (
	"iter"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// mayPreempt reports whether others may be stopped for a gang.
func (e *Engine) mayPreempt(w *waiter) bool {
	if e.cfg.Policy.NoPreemption || e.declinesRoom(w) {
		return false
	}
	return len(w.tier.Preempts) > 0 || e.withinGuarantee(w, smallest(w.Spec))
}

// withinGuarantee reports whether a gang with so many GPUs has no more, with all
// that its tenant has, or that is held for others of it, than is guaranteed.
func (e *Engine) withinGuarantee(w *waiter, gpus int) bool {
	t := w.tenant
	if t.Guaranteed == 0 || e.cfg.Policy.Arrival {
		return false
	}
	has := t.Running + t.Planned
	if w.plan != nil {
		has -= w.plan.more
	}
	return has+gpus <= t.Guaranteed
}

// preempt makes a plan for a gang that does not fit: the victims that cost
// least and after whose end it starts. Nothing else starts on what they leave.
func (e *Engine) preempt(w *waiter, sizes []placement.Size) bool {
	if !e.mayPreempt(w) || e.futile(w) || !e.mayPlan() {
		return false
	}
	below, lent := stoppable{e: e, tier: w.tier}, e.stoppable(w)
	for _, z := range sizes {
		from := below
		if e.withinGuarantee(w, z.GPUs()) {
			from = lent
		}
		z.Request = e.placer.Relax(z.Request)
		if z.PerNode == 0 || z.Missing != "" || !from.any() {
			continue
		}
		if v, f := e.chooseVictims(w, z, from); f != nil {
			e.carryOut(w, f, v)
			return true
		}
	}
	w.shape.futile[w.tier] = e.stand()
	w.class.triedIn, w.class.behind = e.decision, len(e.calendar.All())
	return false
}

// stand changes with all that could let a plan succeed that did not before.
func (e *Engine) stand() uint64 { return e.room + e.starts + e.called }

// futile reports whether no victims helped a gang of the shape and tier, and
// nothing has changed since that could. Gangs that ask for a guarantee differ, and so
// does one that is behind fewer claims than that one was in this decision.
func (e *Engine) futile(w *waiter) bool {
	if w.class.triedIn == e.decision && len(e.calendar.All()) < w.class.behind {
		return false
	}
	return w.shape.futile[w.tier] == e.stand() && !e.withinGuarantee(w, smallest(w.Spec))
}

// mayPlan keeps to the number of plans a minute.
func (e *Engine) mayPlan() bool {
	for len(e.plansAt) > 0 && e.now.Sub(e.plansAt[0]) >= time.Minute { // the oldest is the first
		e.plansAt = e.plansAt[1:]
	}
	return e.cfg.PlansPerMinute == 0 || len(e.plansAt) < e.cfg.PlansPerMinute
}

func (e *Engine) carryOut(w *waiter, f *placement.Result, victims []*run) {
	if e.outranked(w) {
		return
	}
	by := e.now.Add(w.tier.Grace)
	f.End = reservation.After(f.End, w.tier.Grace)
	p := &plan{owner: w.ID, found: f, at: e.calendar.HoldsOf(f.Members), victims: victims, by: by, tenant: w.tenant, more: f.Size.GPUs()}
	e.plansAt = append(e.plansAt, e.now)
	e.keep(p)
	w.plan = p
	e.calendar.Add(p.claim(w, nil))
	for _, r := range victims {
		e.stopFor(p, r, w.tier.Grace)
	}
}

// stoppable is who may be stopped for a gang: those below its tier, or those who
// are to give back what is guaranteed to its tenant.
type stoppable struct {
	e    *Engine
	tier *tier
	// borrowers are the latter, back what their end would make room for.
	borrowers []*run
	back      *preemption.Bound
}

func (e *Engine) stoppable(w *waiter) stoppable {
	s := stoppable{e: e, tier: w.tier}
	if !e.withinGuarantee(w, smallest(w.Spec)) {
		return s
	}
	e.borrowers = e.listStoppable(e.borrowers[:0], e.ends, w.tier, func(r *run) bool {
		lower := r.tier.Priority < w.tier.Priority && !r.owed // what a tier is owed is not taken by those above
		return r.tenant != w.tenant && (lower || r.tier.Priority == w.tier.Priority) && r.tenant.Running-r.gives() >= r.tenant.Guaranteed
	})
	s.borrowers, s.back = e.borrowers, &e.reclaim
	e.selector.ComputeBound(s.back, holdings(s.borrowers))
	return s
}

// any reports whether there is somebody, or was when a potential was found.
func (s stoppable) any() bool {
	return s.back == nil && s.tier.bounded == s.e.decision || len(s.runs()) > 0
}

func (s stoppable) runs() []*run {
	if s.back != nil {
		return s.borrowers
	}
	return s.e.below(s.tier)
}

// candidates are the runs with what their end costs, cheapest first.
func (s stoppable) candidates() []preemption.Candidate {
	runs, t := s.runs(), s.tier
	switch {
	case s.back != nil:
		s.e.lenders = s.e.weigh(s.e.lenders[:0], runs, t)
		return s.e.lenders
	case t.weighed == t.listing:
	case t.weighed.decision != t.listing.decision || t.weighed.called != t.listing.called:
		t.candidates = s.e.weigh(t.candidates[:0], runs, t)
	default: // all others cost what they did
		t.candidates = slices.DeleteFunc(t.candidates, func(c preemption.Candidate) bool { return c.Run.(*run).stop != nil })
		fresh := s.e.listStoppable(nil, s.e.begun[t.weighed.begun:], t, nobody)
		t.candidates = s.e.weigh(t.candidates, fresh, t)
	}
	t.weighed = t.listing
	return t.candidates
}

// weigh adds to a list what the end of runs costs for the sake of a tier's gangs.
func (e *Engine) weigh(out []preemption.Candidate, runs []*run, t *tier) []preemption.Candidate {
	for _, r := range runs {
		c := preemption.Candidate{Run: r}
		if c.Loss, _ = e.loss(r, t.Grace, r.shape.load); !t.stops(r) {
			c.Gives = r.gives()
		}
		out = append(out, c)
	}
	slices.SortFunc(out, preemption.Candidate.Compare)
	return out
}

func (s stoppable) potential() *preemption.Bound {
	if s.back != nil {
		return s.back
	}
	return s.e.potentialOf(s.tier)
}

// below lists who may be stopped for gangs of a tier: it is the same for all of
// them in a decision, but for those who are told to stop in it, and who start.
func (e *Engine) below(t *tier) []*run {
	now := listing{e.decision, e.called, e.stopped + e.starts, len(e.begun)}
	switch {
	case t.listing == now:
	case t.listing.decision != now.decision || t.listing.called != now.called:
		t.below = t.below[:0]
		for g := range e.groupsBelow(t) {
			t.below = e.listStoppable(t.below, g.runs, t, nobody)
		}
	default:
		t.below = slices.DeleteFunc(t.below, func(r *run) bool { return r.stop != nil })
		t.below = e.listStoppable(t.below, e.begun[t.listing.begun:], t, nobody)
	}
	t.listing = now
	return t.below
}

// listing is how things stood when it was listed who may be stopped: the decision,
// and in it the orders to stop that were called off, those and the starts, and the
// runs that had begun.
type listing struct {
	decision, called, changes uint64
	begun                     int
}

func nobody(*run) bool { return false }

// stops reports whether a run is of a tier that this one stops, and is not owed.
func (t *tier) stops(r *run) bool { return !r.owed && slices.Contains(t.Preempts, r.tier.Name) }

// listStoppable adds to a list those runs that may be stopped for gangs of a tier.
func (e *Engine) listStoppable(out, of []*run, t *tier, borrowed func(*run) bool) []*run {
	for _, r := range of {
		if r.stop == nil && (t.stops(r) || borrowed(r)) && e.now.Sub(r.began) >= r.tier.Protected && !r.spec.Pinned {
			out = append(out, r)
		}
	}
	return out
}

// victimQuery describes a gang's search for victims, without domains and candidates.
func (e *Engine) victimQuery(w *waiter, z placement.Size) *preemption.Query {
	return &preemption.Query{
		Timing: w.timing(e.now), Size: z, End: e.latest(w, z, w.tier.Grace), Borrowed: e.lentTo,
		Veto: func(v []preemption.Candidate, f *placement.Result) preemption.Run { return e.due(w, runsOf(v), f) },
	}
}

func (e *Engine) chooseVictims(w *waiter, z placement.Size, from stoppable) ([]*run, *placement.Result) {
	q := e.victimQuery(w, z)
	q.Domains = func(model string) []*cluster.Domain { return e.selector.Clearable(from.potential(), z, model) }
	q.Candidates = from.candidates
	chosen, f, truncated := e.selector.ChooseVictims(q)
	e.Counts.CutSearches += truncated
	return runsOf(chosen), f
}

func runsOf(chosen []preemption.Candidate) []*run {
	var runs []*run
	for _, c := range chosen {
		runs = append(runs, c.Run.(*run))
	}
	return runs
}

func holdings(runs []*run) iter.Seq[*preemption.Holding] {
	return func(yield func(*preemption.Holding) bool) {
		for _, r := range runs {
			for _, s := range r.seats {
				if s != nil && !yield(&s.Holding) {
					return
				}
			}
		}
	}
}

// gives is how many GPUs a run gives up for another gang, or more: all of them,
// unless it can go on with less.
func (r *run) gives() int {
	least := r.size.GPUs()
	for _, z := range r.shape.sizes {
		if less := r.size.GPUs() - z.GPUs(); less > 0 {
			least = min(least, less)
		}
	}
	return least
}

// lentTo is how many GPUs a tenant has beyond what is guaranteed to it, and keeps
// when all have stopped who were told to.
func (e *Engine) lentTo(t *fairshare.Account) int {
	return t.Running - t.Guaranteed - e.givenUp(func(r *run) bool { return r.tenant == t })
}

// givenUp is how many GPUs those of some runs leave who have been told to.
func (e *Engine) givenUp(of func(*run) bool) int {
	n := 0
	for _, r := range e.ends {
		if r.stop != nil && of(r) {
			n += max(0, r.size.GPUs()-r.stop.To)
		}
	}
	return n
}

// due is a victim of a plan that cannot be spared: its tenant gives back what is
// guaranteed to another, and would have less than is to itself; or an elastic gang
// could not go on with what its tier or its tenant is owed. It is nil if there is
// none.
func (e *Engine) due(w *waiter, victims []*run, f *placement.Result) preemption.Run {
	p := &plan{found: f, at: e.calendar.HoldsOf(f.Members)}
	byTenant, byTier := make(map[*fairshare.Account]int), make(map[*tier]int) // what they give
	for _, r := range victims {
		gives, least := r.size.GPUs(), smallest(r.spec)
		keep := e.shrunk(r, p)
		if keep != nil {
			gives -= keep.Size.GPUs()
		}
		byTenant[r.tenant] += gives
		byTier[r.tier] += gives
		lends := !w.tier.stops(r)
		switch {
		case lends && r.tenant.Guaranteed > 0 && byTenant[r.tenant] > e.lentTo(r.tenant):
			return r
		case lends || keep != nil || least == r.size.GPUs() || e.cfg.Policy.Arrival:
		case least <= byTenant[r.tenant]-e.lentTo(r.tenant),
			float64(least-byTier[r.tier]-e.givenUp(func(o *run) bool { return o.tier == r.tier })) <= e.missing(r.tier):
			return r
		}
	}
	return nil
}

// potentialOf is the potential of those who may be stopped for gangs of a tier,
// found once in a decision.
func (e *Engine) potentialOf(t *tier) *preemption.Bound {
	if t.bounded != e.decision {
		t.bounded = e.decision
		e.selector.ComputeBound(&t.potential, holdings(e.below(t)))
	}
	return &t.potential
}
