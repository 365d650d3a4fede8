package scheduler

import (
	"iter"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// mayPreempt reports whether the gang may search for victims in this turn.
func (c *chooser) mayPreempt() bool {
	w, e, key := c.gang, c.e, searchKey{class: c.gang.subqueue.class}
	reclaims := c.reclaims(smallest(w.Spec))
	if len(w.tier.Preempts) == 0 && !reclaims || !c.allowedToPreempt() {
		return false
	}
	if c.front {
		return true
	}
	if reclaims {
		key.tenant = w.tenant
	}
	first := !c.searched[key]
	c.searched[key] = true
	return first && (c.phase != byShare || e.cache.mayPreempt(key.class))
}

func (c *chooser) allowedToPreempt() bool {
	e := c.e
	return !e.cfg.Policy.NoPreemption && !e.now.Before(e.plans.nextPreemption(e.cfg.PlansPerMinute)) && !c.declinesDisfavored() &&
		!e.now.Before(c.gang.displaced.PreemptsFrom) && (!c.gang.overQuota() || e.quotaSettled(c.gang))
}

// reclaims reports whether the gang may take so many GPUs from the tenants that borrow them.
func (c *chooser) reclaims(gpus int) bool {
	return c.phase != byShare && c.order.withinGuarantee(c.gang, gpus)
}

// declinesDisfavored reports whether the gang would fit on nodes that it both avoids and disfavors.
func (c *chooser) declinesDisfavored() bool {
	w := c.gang
	disfavored := func(id string) bool { return slices.Contains(w.Disfavor, id) }
	return slices.ContainsFunc(w.Avoid, disfavored) && slices.ContainsFunc(w.sizes, func(z placement.Size) bool {
		z.Avoid = slices.DeleteFunc(slices.Clone(w.Avoid), disfavored)
		return c.e.shapes.fits(&z)
	})
}

// victimSearch finds the victims that let one gang start at one size with the least loss.
type victimSearch struct {
	*chooser
	size   placement.Size
	rights claim
	// patient is how long the gang would wait for a victim's protection to end.
	patient time.Duration
	// moving counts the GPUs of the candidates that would move.
	moving int
}

func (c *chooser) newSearch(z placement.Size, upTo ground) victimSearch {
	z.Request = c.e.placer.Relax(z.Request)
	return victimSearch{chooser: c, size: z, rights: claim{
		e: c.e, w: c.gang, gpus: z.GPUs(), guaranteed: c.reclaims(z.GPUs()), atQuota: c.gang.overQuota(), upTo: upTo,
	}}
}

// offerPreemption offers a preemption, or a wait if a victim is still protected.
func (c *chooser) offerPreemption(z placement.Size) {
	s := c.newSearch(z, asOwner)
	if s.rights.atQuota {
		s.rights.upTo = byLoan
	}
	if z.Warm != "" && c.front && !c.insists {
		s.patient = c.gang.shape.load
	}
	if o := s.option(); o != nil {
		c.offer(o)
	}
}

// option returns the result of the search, or nil.
func (s *victimSearch) option() *option {
	chosen, f := s.choose()
	if f == nil {
		return nil
	}
	e := s.e
	o := &option{action: preempt, target: f, holds: e.calendar.HoldsOf(f.Members)}
	if o.victims, _ = s.arrange(chosen, f); !slices.ContainsFunc(o.victims, func(v *victim) bool { return v.ground != byEnd }) {
		return nil
	}
	for _, v := range o.victims {
		protected := max(0, v.from.Sub(e.now))
		o.loss += s.loss(v.run, v.wasted)
		if o.delay = max(o.delay, protected+v.takes()*time.Duration(btoi(s.rights.upTo != byEnd))); protected > 0 {
			o.action = wait
		}
	}
	if o.action == wait {
		start := e.now.Add(o.delay).UnixNano()
		o.reservation = &reservation.Reservation{From: start, Start: start, Until: reservation.After(f.End, o.delay), Holds: o.holds}
		if reservation.HitsWindow(o.holds, o.reservation.Until) {
			return nil
		}
	}
	return o
}

func (s *victimSearch) sameLanes(r *run) bool {
	return s.gang.shape.loadMatters && r.shape.lane == s.gang.shape.lane && r.size.PerNode == s.size.PerNode
}

// parks reports whether a run's model would stay in host RAM if the gang took its lanes.
func (s *victimSearch) parks(r *run) bool {
	if !s.e.cluster.Parks() || !s.gang.shape.loadMatters || r.size.PerNode != s.size.PerNode {
		return false
	}
	return !slices.ContainsFunc(r.seats, func(at *seat) bool {
		if at == nil {
			return false
		}
		l := at.Node.Lane(at.GPUs)
		return l == nil || !l.Switches(s.gang.shape.lane, at.GPUs) || l.RAM.Full() && !l.RAM.Has(s.gang.shape.lane)
	})
}

// victim says on what ground, when and how the gang could displace a run.
func (s *victimSearch) victim(r *run) victim {
	e, v := s.e, victim{run: r}
	starting := r.starting(&e.cfg, e.now) && e.now.Before(r.startProtectedUntil(s.gang.tier))
	if r.stop == nil && !starting {
		v.verdict = s.rights.judge(r, s.sameLanes(r) || s.parks(r))
	}
	switch {
	case s.rights.upTo == byEnd && r.end.After(e.now) && (v.ground == noGround && r.end.Sub(e.now) <= tuning.maxDrain || v.from.After(r.end)):
		v.verdict = verdict{ground: byEnd, from: r.end}
	case v.ground != noGround:
		v.halt = r.haltFor(s.gang.tier, v.optional, e.now, e.cfg.Policy)
	}
	return v
}

// appendCandidate adds a run if the gang may displace it.
func (s *victimSearch) appendCandidate(out []preemption.Candidate, r *run) []preemption.Candidate {
	w, v := s.gang, s.victim(r)
	if v.ground == noGround {
		return out
	}
	protected := max(0, v.from.Sub(s.e.now))
	if protected > s.patient {
		return out
	}
	delay := protected + max(0, v.takes()-w.tier.grace())
	c := preemption.Candidate{Run: r, Draws: v.draws, Loss: s.loss(r, v.wasted) + float64(s.size.GPUs())*delay.Seconds()/tuning.wasteBase}
	if by := deadlineOf(r.spec); !by.IsZero() && !r.end.After(by) && r.end.Add(v.wasted+w.shape.load+w.shortest).After(by) {
		c.Loss += float64(r.size.GPUs()) * tuning.missedDeadline.Seconds()
	}
	if s.rights.lastResort(&v) || s.rights.setsOffChain(&v) {
		c.Loss += float64(r.size.GPUs()) * tuning.lastResort.Seconds()
	}
	s.moving += r.size.GPUs() * btoi(v.ground == byMove)
	return append(out, c)
}

// loss is what stopping a run wastes, in GPU-seconds: lost run time, and its next startup.
func (s *victimSearch) loss(r *run, lost time.Duration) float64 {
	restart := r.shape.load
	switch {
	case s.sameLanes(r):
		restart = 0
	case s.parks(r):
		restart = r.shape.wake
	case s.gang.shape.loadMatters && r.shape.lane != "":
		restart = time.Duration(float64(restart) * (0.5 + s.e.cache.poolValue(r.shape.pool(&r.size)).need))
	}
	if s.e.cfg.Policy.checkpoints(r.spec) {
		restart = max(restart, r.spec.Checkpoint.Restore)
	}
	return float64(r.size.GPUs()) * (lost + restart).Seconds()
}

// lowerGroups yields the run groups of the tiers that t preempts.
func lowerGroups(t *tier, tiers []*tier) iter.Seq[*runGroup] {
	return func(yield func(*runGroup) bool) {
		for _, lower := range tiers {
			if !slices.Contains(t.Preempts, lower.Name) {
				continue
			}
			for _, g := range lower.groups {
				if !yield(g) {
					return
				}
			}
		}
	}
}

// reaches reports whether the claim's gang may preempt in a pool, from a size's source.
func (c *laneClaim) reaches(pool cluster.Pool, z *placement.Size) bool {
	switch {
	case pool == c.shape.pool(z):
		return true
	case z.Warm != "" && (!z.Parked || familyOf(pool) != familyOf(c.shape.pool(z))):
		return false
	case c.access == allLanes || pool.Model == "":
		return true
	}
	v := c.e.cache.poolValue(pool)
	return v.aboveMinimum > 0 && (c.access > spareLanes || v.surplus || c.tier.rank < v.spareFor)
}

// candidates lists the runs that the gang may stop, in no order. It takes at most limit from
// each group, youngest first, and reports whether that left any out.
func (s *victimSearch) candidates(limit int) (out []preemption.Candidate, more bool) {
	w, e := s.gang, s.e
	general, horizon := s.rights.general(), e.now.UnixNano()+int64(s.patient)
	add := func(r *run) {
		if (!general || r.stop == nil && !r.protectedFrom(w.tier, horizon)) && (!s.size.Parked || r.hasLane(s.size.Lanes())) {
			out = s.appendCandidate(out, r)
		}
	}
	if s.moving = 0; !general {
		models := e.cache.usableModels(w.shape)
		for _, r := range e.runs.byEnd {
			if (r.tier.Priority <= w.tier.Priority || w.tier.outranks(r) || e.owes(r, w) || s.rights.upTo == byEnd) &&
				slices.Contains(models, r.gpu) && s.lanes.reaches(r.shape.pool(&r.size), &s.size) {
				add(r)
			}
		}
		return out, false
	}
	for g := range lowerGroups(w.tier, e.tiers) {
		if !s.lanes.reaches(g.pool, &s.size) || s.order.surplus(g.tier, s.size.GPUs()) <= 0 {
			continue
		}
		protected := g.protected(e.now)
		for _, runs := range [][]*run{g.runs[:len(g.runs)-len(protected)], protected} {
			i, before := len(runs)-1, len(out)
			for ; i >= 0 && len(out)-before < limit; i-- {
				add(runs[i])
			}
			more = more || i >= 0
		}
	}
	return out, more
}

// choose returns the victims and the placement that they free. If the gang's load matters,
// the victims need not be the very cheapest, and it first tries a shortlist.
func (s *victimSearch) choose() (chosen []preemption.Candidate, f *placement.Result) {
	e, z := s.e, &s.size
	if s.rights.atQuota {
		if f = s.unreservedFit(); f != nil {
			return nil, f
		}
	}
	few, domains := z.Members+tuning.spareVictims, func(model string) []*cluster.Domain { return e.shapes.usableDomains(z, model) }
	if s.gang.shape.loadMatters && z.Require < 0 && s.rights.upTo < byMove {
		some, more := s.candidates(tuning.sampledVictims + z.Members)
		if !more && !s.mayFree(some) {
			return nil, nil
		}
		if chosen, f = s.search(preemption.Cheapest(some, few), domains); f != nil || !more && len(some) <= few {
			return chosen, f
		}
	}
	bounded := s.patient == 0 && s.rights.general()
	if bounded && !e.cache.hasVictims(&s.lanes, z) {
		return nil, nil
	}
	all, _ := s.candidates(math.MaxInt)
	if !s.mayFree(all) || s.rights.upTo >= byMove && !s.withinBudgets(all) {
		return nil, nil
	}
	if bounded && z.Require >= 0 {
		domains = e.cache.clearable(s.gang.tier, z)
	}
	slices.SortFunc(all, preemption.Candidate.Compare)
	return s.search(all, domains)
}

// search chooses among candidates, which are ordered by loss.
func (s *victimSearch) search(candidates []preemption.Candidate, domains func(model string) []*cluster.Domain) ([]preemption.Candidate, *placement.Result) {
	e, z := s.e, &s.size
	defer e.cluster.Rollback(e.cluster.Mark())
	if z.Warm == "" || z.Parked {
		s.lanes.hideForbidden(z)
	}
	chosen, f, truncated := e.selector.ChooseVictims(&preemption.Query{
		Timing: s.timing, Size: *z, End: e.shapes.latestEnd(s.timing, z, s.gang.tier.grace()),
		Candidates: func() []preemption.Candidate { return candidates }, Domains: domains, Veto: s.veto,
	})
	e.Counts.CutSearches += truncated
	return chosen, f
}

// mayFree is false if the candidates and the free GPUs are certainly too few.
func (s *victimSearch) mayFree(candidates []preemption.Candidate) bool {
	z, gpus, members := &s.size, 0, 0
	for _, c := range candidates {
		r := c.Run.(*run)
		if gpus, members = gpus+r.unreservedGPUs(s.e.calendar), members+r.held; gpus >= z.GPUs() {
			return true
		}
	}
	if z.Warm != "" {
		return gpus > 0 && s.e.shapes.hasFreeLanes(z.Lanes(), z.Members-members)
	}
	return gpus > 0 && gpus+s.e.cluster.GPUs(cluster.Free) >= z.GPUs()
}

// withinBudgets is false if the candidates' budgets certainly allow too few GPUs. A move frees none.
func (s *victimSearch) withinBudgets(candidates []preemption.Candidate) bool {
	type total struct{ all, limit int }
	gpus, totals := s.e.cluster.GPUs(cluster.Free)-s.moving, make(map[*preemption.Budget]total)
	for _, c := range candidates {
		if size := c.Run.(*run).size.GPUs(); len(c.Draws) == 0 {
			gpus += size
		} else {
			d, t := c.Draws[0], totals[c.Draws[0].From]
			totals[d.From] = total{t.all + size, max(t.limit, int(d.From.GPUs-d.Needs)+max(size, int(d.GPUs)))}
		}
	}
	for _, t := range totals {
		gpus += min(t.all, t.limit)
	}
	return gpus >= s.size.GPUs()
}

func (r *run) hasLane(lanes cluster.Lanes) bool {
	return slices.ContainsFunc(r.seats, func(s *seat) bool { return s != nil && s.Node.IsLane(lanes, s.GPUs) })
}

func (r *run) unreservedGPUs(cal *reservation.Calendar) (gpus int) {
	for _, s := range r.seats {
		if s != nil {
			gpus += (s.GPUs &^ cal.Timeline(s.Node).ReservedBefore(cal.Binding(0))).Count()
		}
	}
	return gpus
}

// unreservedFit places the gang on free GPUs that a plan may hold.
func (s *victimSearch) unreservedFit() *placement.Result {
	e := s.e
	defer e.cluster.Rollback(e.cluster.Mark())
	e.fence(e.calendar.Binding(e.shapes.latestEnd(s.timing, &s.size, s.gang.tier.grace())))
	return e.placer.Place(s.timing, s.size)
}

// veto returns a run that must not be among the victims, or nil.
func (s *victimSearch) veto(chosen []preemption.Candidate, f *placement.Result) preemption.Run {
	if _, without := s.arrange(chosen, f); without != nil {
		return without
	}
	return nil
}
