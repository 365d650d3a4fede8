package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	// maxExact is the number of candidates of a domain up to which every set of
	// victims is weighed. Beyond it the cheapest nodes are taken one by one, and
	// what is not needed is spared again.
	maxExact = 12
	// maxRepairs bounds how often a plan is made again without a victim that it
	// turned out not to need.
	maxRepairs = 8
)

// candidate is a run that may be stopped for another gang.
type candidate struct {
	run  *run
	loss float64 // GPU-seconds
	// gives is how many GPUs, or more, its tenant gives back with it; 0 where it
	// may be stopped whatever that tenant is left with.
	gives int
}

// compare prefers less loss, then the younger.
func (c candidate) compare(o candidate) int {
	if by := cmp.Compare(c.loss, o.loss); by != 0 {
		return by
	}
	return cmp.Or(-c.run.began.Compare(o.run.began), cmp.Compare(c.run.seq, o.run.seq))
}

// victims is a set of candidates with what it costs.
type victims struct {
	runs []*run
	loss float64
}

// better prefers less loss, then fewer, then younger victims.
func (v *victims) better(o *victims) bool {
	if o == nil {
		return true
	}
	return cmp.Or(cmp.Compare(v.loss, o.loss), cmp.Compare(len(v.runs), len(o.runs)), -v.age().Compare(o.age())) < 0
}

// age is when the oldest of them began: of two sets the one whose oldest is
// younger.
func (v *victims) age() time.Time {
	var oldest time.Time
	for _, r := range v.runs {
		if oldest.IsZero() || r.began.Before(oldest) {
			oldest = r.began
		}
	}
	return oldest
}

// mayPreempt reports whether others may be stopped for a gang.
func (e *Engine) mayPreempt(w *waiter) bool {
	if e.cfg.Policy.NoPreemption {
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
	has := t.running + t.planned
	if w.plan != nil {
		has -= w.plan.more
	}
	return has+gpus <= t.Guaranteed
}

// preempt makes a plan for a gang that does not fit: the victims that cost
// least and after whose end it starts. Nothing else starts on what they leave.
func (e *Engine) preempt(w *waiter, sizes []size) bool {
	if !e.mayPreempt(w) || e.futile(w) || !e.mayPlan() {
		return false
	}
	below, lent := stoppable{e: e, tier: w.tier}, e.stoppable(w)
	for _, z := range sizes {
		from := below
		if e.withinGuarantee(w, z.gpus()) {
			from = lent
		}
		z.request = e.relax(z.request)
		if z.perNode == 0 || z.missing != "" || !from.any() {
			continue
		}
		if v, f := e.cheapest(w, z, from); f != nil {
			e.carryOut(w, f, v)
			return true
		}
	}
	w.shape.futile[w.tier] = e.stand()
	w.pile.triedIn, w.pile.behind = e.decision, len(e.claims)
	return false
}

// stand changes with all that could let a plan succeed that did not before.
func (e *Engine) stand() uint64 { return e.room + e.starts + e.called }

// futile reports whether no victims helped a gang of the shape and tier, and
// nothing has changed since that could. Gangs that ask for a guarantee differ, and so
// does one that is behind fewer claims than that one was in this decision.
func (e *Engine) futile(w *waiter) bool {
	if w.pile.triedIn == e.decision && len(e.claims) < w.pile.behind {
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

func (e *Engine) carryOut(w *waiter, f *found, v *victims) {
	by := e.now.Add(w.tier.Grace)
	f.end = nanos(f.end, w.tier.Grace)
	p := &plan{owner: w.ID, found: f, at: e.holdsOf(f.place), victims: v.runs, by: by, tenant: w.tenant, more: f.size.gpus()}
	e.plansAt = append(e.plansAt, e.now)
	e.keep(p)
	w.plan = p
	e.addClaim(p.claim(w, nil))
	for _, r := range v.runs {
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
	back      *potential
}

func (e *Engine) stoppable(w *waiter) stoppable {
	s := stoppable{e: e, tier: w.tier}
	if !e.withinGuarantee(w, smallest(w.Spec)) {
		return s
	}
	e.borrowers = e.listStoppable(e.borrowers[:0], e.ends, w.tier, func(r *run) bool {
		lower := r.tier.Priority < w.tier.Priority && !r.owed // what a tier is owed is not taken by those above
		return r.tenant != w.tenant && (lower || r.tier.Priority == w.tier.Priority) && r.tenant.running-r.gives() >= r.tenant.Guaranteed
	})
	s.borrowers, s.back = e.borrowers, &e.reclaim
	e.findPotential(s.back, s.borrowers)
	return s
}

// any reports whether there is somebody, or was when a potential was found.
func (s stoppable) any() bool {
	return s.back == nil && s.tier.potential.decision == s.e.decision || len(s.runs()) > 0
}

func (s stoppable) runs() []*run {
	if s.back != nil {
		return s.borrowers
	}
	return s.e.below(s.tier)
}

// candidates are the runs with what their end costs, cheapest first.
func (s stoppable) candidates() []candidate {
	runs, t := s.runs(), s.tier
	switch {
	case s.back != nil:
		s.e.lenders = s.e.weigh(s.e.lenders[:0], runs, t)
		return s.e.lenders
	case t.weighed == t.listing:
	case t.weighed.decision != t.listing.decision || t.weighed.called != t.listing.called:
		t.candidates = s.e.weigh(t.candidates[:0], runs, t)
	default: // all others cost what they did
		t.candidates = slices.DeleteFunc(t.candidates, func(c candidate) bool { return c.run.stop != nil })
		fresh := s.e.listStoppable(nil, s.e.begun[t.weighed.begun:], t, nobody)
		t.candidates = s.e.weigh(t.candidates, fresh, t)
	}
	t.weighed = t.listing
	return t.candidates
}

// weigh adds to a list what the end of runs costs for the sake of a tier's gangs.
func (e *Engine) weigh(out []candidate, runs []*run, t *tier) []candidate {
	for _, r := range runs {
		c := candidate{run: r}
		if c.loss, _ = e.loss(r, t.Grace); !t.stops(r) {
			c.gives = r.gives()
		}
		out = append(out, c)
	}
	slices.SortFunc(out, candidate.compare)
	return out
}

func (s stoppable) potential() *potential {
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
		if e.runsBelow(t) {
			t.below = e.listStoppable(t.below, e.ends, t, nobody)
		}
	default:
		t.below = slices.DeleteFunc(t.below, func(r *run) bool { return r.stop != nil })
		t.below = e.listStoppable(t.below, e.begun[t.listing.begun:], t, nobody)
	}
	t.listing = now
	return t.below
}

// runsBelow reports whether anything runs that is of a tier which this one stops.
func (e *Engine) runsBelow(t *tier) bool {
	return slices.ContainsFunc(e.tiers, func(o *tier) bool { return o.running > 0 && slices.Contains(t.Preempts, o.Name) })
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
func (t *tier) stops(r *run) bool { return t.over[r.tier.rank] && !r.owed }

// listStoppable adds to a list those runs that may be stopped for gangs of a tier.
func (e *Engine) listStoppable(out, of []*run, t *tier, borrowed func(*run) bool) []*run {
	for len(t.over) < len(e.tiers) {
		t.over = append(t.over, slices.Contains(t.Preempts, e.tiers[len(t.over)].Name))
	}
	for _, r := range of {
		if r.stop == nil && (t.stops(r) || borrowed(r)) && e.now.Sub(r.began) >= r.tier.Protected && !r.spec.Pinned {
			out = append(out, r)
		}
	}
	return out
}

// cheapest weighs the domains one by one: victims that are spread over several
// free as much, and help nobody.
func (e *Engine) cheapest(w *waiter, z size, from stoppable) (best *victims, at *found) {
	end := e.latest(w, z, w.tier.Grace)
	for _, model := range e.modelsFor(z.request) {
		domains := e.clearable(from.potential(), z, model)
		if len(domains) == 0 {
			continue
		}
		in := e.byDomain(z.request, model, domains, from, end)
		for i, d := range domains {
			if v, f := e.cheapestIn(w, z, d, model, in[i], end, best); f != nil {
				best, at = v, f
			}
		}
	}
	return best, at
}

// cheapestIn looks for victims in one domain, that are better than others.
func (e *Engine) cheapestIn(w *waiter, z size, d *cluster.Domain, model string, from []leaving, end int64, than *victims) (*victims, *found) {
	for range maxRepairs {
		if len(from) == 0 {
			return nil, nil
		}
		v := e.newSearch(z, d, model, from, end).victims(than)
		if v == nil || !v.better(than) {
			return nil, nil
		}
		v, f := e.proven(w, z, v)
		if f == nil || !v.better(than) {
			return nil, nil
		}
		needs := e.due(w, v, f)
		if needs == nil {
			return v, f
		}
		from = slices.DeleteFunc(from, func(l leaving) bool { return l.run == needs })
	}
	e.Counts.CutSearches++
	return nil, nil
}

// byDomain parts what runs would leave, on nodes that would do, by those of the
// domains of the level that is required that are looked at: cheapest first. Nodes
// that will be out of use before an end would not do.
func (e *Engine) byDomain(r request, model string, domains []*cluster.Domain, from stoppable, end int64) [][]leaving {
	places := make(map[*cluster.Domain]int)
	if r.require >= 0 {
		for i, d := range domains {
			places[d] = i
		}
	}
	in := func(s *seat) (place int, is bool) {
		if s == nil || r.require < 0 {
			return 0, s != nil
		}
		place, is = places[s.node.Domain(r.require)]
		return place, is
	}
	all := from.candidates()
	out := make([][]leaving, len(domains))
	for i := range all {
		for _, s := range all[i].run.seats {
			d, is := in(s)
			if !is || s.node.Model != model || s.node.MemoryMiB < r.memoryMiB || s.node.Usable().Count() < r.perNode || !r.takes(s.node, cluster.Usable) {
				continue
			}
			if gpus := s.gpus & s.node.Usable() &^ e.bay(s.node).claimed; gpus != 0 && !e.bay(s.node).shuts(end) {
				out[d] = append(out[d], leaving{&all[i], s, gpus})
			}
		}
	}
	return out
}

// leaving is what the end of a candidate frees on one node.
type leaving struct {
	*candidate
	seat *seat
	gpus cluster.Mask
}

// proven places the gang on what the victims leave, and spares those that it
// does not need.
func (e *Engine) proven(w *waiter, z size, v *victims) (*victims, *found) {
	var f *found
	for range maxRepairs {
		mark := e.cluster.Mark()
		for _, r := range v.runs {
			e.vacate(r)
		}
		e.fence(w, never)
		e.bar(e.latest(w, z, w.tier.Grace))
		f = e.place(w, z)
		e.cluster.Rollback(mark)
		if f == nil {
			return v, nil
		}
		needed := slices.DeleteFunc(slices.Clone(v.runs), func(r *run) bool { return !e.overlaps(r.place, f.place) })
		if len(needed) == len(v.runs) {
			return v, f
		}
		v = e.newVictims(w, needed)
	}
	e.Counts.CutSearches++
	return v, f
}

func (e *Engine) newVictims(w *waiter, runs []*run) *victims {
	v := &victims{runs: runs}
	for _, r := range runs {
		loss, _ := e.loss(r, w.tier.Grace)
		v.loss += loss
	}
	return v
}

// gives is how many GPUs a run gives up for another gang, or more: all of them,
// unless it can go on with less.
func (r *run) gives() int {
	least := r.size.gpus()
	for _, z := range r.shape.sizes {
		if less := r.size.gpus() - z.gpus(); less > 0 {
			least = min(least, less)
		}
	}
	return least
}

// lentTo is how many GPUs a tenant has beyond what is guaranteed to it, and keeps
// when all have stopped who were told to.
func (e *Engine) lentTo(t *tenant) int {
	return t.running - t.Guaranteed - e.givenUp(func(r *run) bool { return r.tenant == t })
}

// givenUp is how many GPUs those of some runs leave who have been told to.
func (e *Engine) givenUp(of func(*run) bool) int {
	n := 0
	for _, r := range e.ends {
		if r.stop != nil && of(r) {
			n += max(0, r.size.gpus()-r.stop.To)
		}
	}
	return n
}

// due is a victim of a plan that cannot be spared: its tenant gives back what is
// guaranteed to another, and would have less than is to itself; or an elastic gang
// could not go on with what its tier or its tenant is owed. It is nil if there is
// none.
func (e *Engine) due(w *waiter, v *victims, f *found) *run {
	p := &plan{found: f, at: e.holdsOf(f.place)}
	byTenant, byTier := make(map[*tenant]int), make(map[*tier]int) // what they give
	for _, r := range v.runs {
		gives, least := r.size.gpus(), smallest(r.spec)
		keep := e.shrunk(r, p)
		if keep != nil {
			gives -= keep.size.gpus()
		}
		byTenant[r.tenant] += gives
		byTier[r.tier] += gives
		lends := !w.tier.stops(r)
		switch {
		case lends && r.tenant.Guaranteed > 0 && byTenant[r.tenant] > e.lentTo(r.tenant):
			return r
		case lends || keep != nil || least == r.size.gpus() || e.cfg.Policy.Arrival:
		case least <= byTenant[r.tenant]-e.lentTo(r.tenant),
			float64(least-byTier[r.tier]-e.givenUp(func(o *run) bool { return o.tier == r.tier })) <= e.missing(r.tier):
			return r
		}
	}
	return nil
}

// vacate frees, within a trial, what a run holds.
func (e *Engine) vacate(r *run) {
	for _, s := range r.seats {
		if s != nil {
			e.cluster.Release(s.node, s.gpus, s.need)
		}
	}
}

// overlaps reports whether two placements share GPUs, or a node on which their
// CPU and memory may be what is short.
func (e *Engine) overlaps(a, b gang.Placement) bool {
	for _, m := range a {
		for _, o := range b {
			if m.Node == o.Node && (cluster.MaskOf(m.GPUs)&cluster.MaskOf(o.GPUs) != 0 || e.cluster.Node(m.Node).Tight()) {
				return true
			}
		}
	}
	return false
}
