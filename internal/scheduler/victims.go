package scheduler

import (
	"iter"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// mayPreempt reports whether the gang may search for victims in this turn.
func (c *chooser) mayPreempt() bool {
	w, e, key := c.gang, c.e, searchKey{class: c.gang.subqueue.class}
	reclaims := c.reclaims(smallest(w.Spec))
	if e.cfg.Policy.NoPreemption || len(w.tier.Preempts) == 0 && !reclaims ||
		e.now.Before(e.plans.nextPreemption(e.cfg.PlansPerMinute)) || c.declinesDisfavored() {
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
	size placement.Size
	// patient is how long the gang would wait for a victim's protection to end.
	patient time.Duration
}

// offerPreemption offers a preemption, or a wait if a victim is still protected.
func (c *chooser) offerPreemption(z placement.Size) {
	z.Request = c.e.placer.Relax(z.Request)
	s := victimSearch{chooser: c, size: z}
	if z.Warm != "" && c.front && !c.insists {
		s.patient = c.gang.shape.load
	}
	chosen, f := s.choose()
	if len(chosen) == 0 {
		return
	}
	o := &option{action: preempt, target: f, holds: c.e.calendar.HoldsOf(f.Members)}
	for _, candidate := range chosen {
		v := candidate.Run.(*run)
		lost, mode := v.stopCost(c.e.now, c.gang.tier.Grace, c.e.cfg.Policy)
		protected := s.protectedFor(v)
		o.victims, o.loss = append(o.victims, v), o.loss+s.loss(v, lost)
		if o.delay = max(o.delay, protected+lost*time.Duration(btoi(mode == Graceful))); protected > 0 {
			o.action = wait
		}
	}
	if o.action == wait {
		start := c.e.now.Add(o.delay).UnixNano()
		o.reservation = &reservation.Reservation{From: start, Start: start, Until: reservation.After(f.End, o.delay), Holds: o.holds}
	}
	c.offer(o)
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

func (s *victimSearch) protectedFor(r *run) time.Duration {
	return max(0, r.protectedUntil(s.sameLanes(r) || s.parks(r)).Sub(s.e.now))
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
	add := func(r *run) {
		if r.stop != nil || r.protection.sameLanesUntil > e.now.UnixNano()+int64(s.patient) {
			return
		}
		if s.size.Parked && !r.hasLane(s.size.Lanes()) {
			return
		}
		protected := s.protectedFor(r)
		if protected > s.patient || r.starting(&e.cfg, e.now) {
			return
		}
		lost, _ := r.stopCost(e.now, w.tier.Grace, e.cfg.Policy)
		c := preemption.Candidate{Run: r, Loss: s.loss(r, lost) + float64(s.size.GPUs())*protected.Seconds()/tuning.wasteBase}
		if by := deadlineOf(r.spec); !by.IsZero() && !r.end.After(by) && r.end.Add(lost+w.shape.load+w.shortest).After(by) {
			c.Loss += float64(r.size.GPUs()) * tuning.missedDeadline.Seconds()
		}
		if !w.tier.outranks(r) {
			c.Gives = r.leastGiven()
		}
		out = append(out, c)
	}
	if s.reclaims(s.size.GPUs()) {
		for _, r := range e.runs.byEnd {
			if r.yieldsTo(w, s.size.GPUs()) && s.lanes.reaches(r.shape.pool(&r.size), &s.size) {
				add(r)
			}
		}
		return out, false
	}
	for g := range lowerGroups(w.tier, e.tiers) {
		if !s.lanes.reaches(g.pool, &s.size) {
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

// yieldsTo reports whether a run may be stopped, once its protection ends, for a gang that starts
// with so many GPUs within a guarantee.
func (r *run) yieldsTo(w *pending, gpus int) bool {
	return !r.spec.Pinned && (w.tier.outranks(r) || r.borrowsFrom(w, gpus))
}

// borrowsFrom reports whether a run may be stopped to return a guarantee. An organization reclaims
// from other organizations, and a tenant from the other tenants of its own. Their guarantees take
// precedence over a lower tier's min_share.
func (r *run) borrowsFrom(w *pending, gpus int) bool {
	org := w.tenant.Parent()
	lower := r.tier.Priority < w.tier.Priority && (!r.owed || org != nil)
	if r.tenant == w.tenant || !lower && r.tier.Priority != w.tier.Priority || !w.tenant.Against(r.tenant).Covers(gpus) {
		return false
	}
	for a := r.tenant; a != nil && a != org; a = a.Parent() {
		if a.Running-r.leastGiven() < a.Guaranteed {
			return false
		}
	}
	return true
}

// leastGiven is the fewest GPUs that a victim gives up, by shrinking or stopping.
func (r *run) leastGiven() int {
	least := r.size.GPUs()
	for i := range r.shape.sizes {
		if fewer := r.size.GPUs() - r.shape.sizes[i].GPUs(); fewer > 0 {
			least = min(least, fewer)
		}
	}
	return least
}

// choose returns the victims and the placement that they free. If the gang's load matters,
// the victims need not be the very cheapest, and it first tries a shortlist.
func (s *victimSearch) choose() (chosen []preemption.Candidate, f *placement.Result) {
	e, z := s.e, &s.size
	few, domains := z.Members+tuning.spareVictims, func(model string) []*cluster.Domain { return e.shapes.usableDomains(z, model) }
	if s.gang.shape.loadMatters && z.Require < 0 {
		some, more := s.candidates(tuning.sampledVictims + z.Members)
		if !more && !s.mayFree(some) {
			return nil, nil
		}
		if chosen, f = s.search(preemption.Cheapest(some, few), domains); f != nil || !more && len(some) <= few {
			return chosen, f
		}
	}
	bounded := s.patient == 0 && !s.reclaims(z.GPUs())
	if bounded && !e.cache.hasVictims(&s.lanes, z) {
		return nil, nil
	}
	all, _ := s.candidates(math.MaxInt)
	if !s.mayFree(all) {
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
		Timing: s.timing, Size: *z, End: e.shapes.latestEnd(s.timing, z, s.gang.tier.Grace),
		Candidates: func() []preemption.Candidate { return candidates }, Domains: domains, Borrowed: s.borrowed, Organization: s.gang.tenant.Parent(), Veto: s.veto,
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

func (r *run) hasLane(lanes cluster.Lanes) bool {
	return slices.ContainsFunc(r.seats, func(s *seat) bool { return s != nil && s.Node.IsLane(lanes, s.GPUs) })
}

func (r *run) unreservedGPUs(cal *reservation.Calendar) (gpus int) {
	for _, s := range r.seats {
		if s != nil {
			gpus += (s.GPUs &^ cal.Timeline(s.Node).Reserved()).Count()
		}
	}
	return gpus
}

// borrowed is how many GPUs a tenant or organization holds beyond its guarantee once the ordered stops are done.
func (s *victimSearch) borrowed(t *fairshare.Account) int {
	return t.Running - t.Guaranteed - s.releasing(func(r *run) bool { return r.tenant == t || r.tenant.Parent() == t })
}

// releasing counts the GPUs that the matching runs have been ordered to release.
func (s *victimSearch) releasing(match func(*run) bool) (gpus int) {
	for _, r := range s.e.runs.byEnd {
		if r.stop != nil && match(r) {
			gpus += max(0, r.size.GPUs()-r.stop.To)
		}
	}
	return gpus
}

// veto returns a victim that must not be stopped, or nil: one whose tenant or organization would fall
// below its own guarantee, or an elastic gang that would lose what its tenant or tier is owed.
func (s *victimSearch) veto(victims []preemption.Candidate, f *placement.Result) preemption.Run {
	holds := s.e.calendar.HoldsOf(f.Members)
	byAccount, byTier := make(map[*fairshare.Account]int), make(map[*tier]int)
	for _, c := range victims {
		r := c.Run.(*run)
		given, least, smaller := r.size.GPUs(), smallest(r.spec), s.shrink(r, f.Size.Need, holds)
		if smaller != nil {
			given -= smaller.Size.GPUs()
		}
		byTier[r.tier] += given
		lends := !s.gang.tier.outranks(r)
		losesAll := !lends && smaller == nil && least != r.size.GPUs() && !s.e.cfg.Policy.Arrival && r.slice == 0
		for a := r.tenant; a != nil && a != s.gang.tenant.Parent(); a = a.Parent() {
			byAccount[a] += given
			if lends && a.Guaranteed > 0 && byAccount[a] > s.borrowed(a) || losesAll && least <= byAccount[a]-s.borrowed(a) {
				return r
			}
		}
		if losesAll && float64(least-byTier[r.tier]-s.releasing(func(o *run) bool { return o.tier == r.tier })) <= s.order.shortfall(r.tier) {
			return r
		}
	}
	return nil
}
