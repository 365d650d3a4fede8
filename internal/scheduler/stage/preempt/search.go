package preempt

import (
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/stage/reserve"
	"github.com/gangd/gangd/internal/scheduler/state"
)

const (
	// missedDeadlineLoss is the run time that is added to a victim's loss if it would miss its deadline.
	missedDeadlineLoss = time.Hour
	// lastResortLoss is the run time that is added to a victim's loss if other victims should be chosen first.
	lastResortLoss = 30 * 24 * time.Hour
	// The search first tries a shortlist of victims. It samples one run for each member, plus sampledVictims, from
	// each pool. It then keeps the cheapest runs: one for each member, plus extraVictims.
	sampledVictims = 24
	extraVictims   = 3
)

// victimSearch finds the victims that let one gang start at one size with the least loss.
type victimSearch struct {
	*place.Chooser
	size  placement.Size
	claim protect.Claim
	// maxDelay is how long the gang would wait for a victim's protection to end.
	maxDelay time.Duration
	// movingGPUs counts the GPUs of the candidates that would move rather than stop.
	movingGPUs int
}

func newSearch(c *place.Chooser, size placement.Size, upTo protect.Ground) victimSearch {
	size.Request = c.Engine.Placer.RelaxAvoid(size.Request)
	return victimSearch{Chooser: c, size: size, claim: protect.Claim{
		Engine: c.Engine, Gang: c.Gang, GPUs: size.GPUs(), Guaranteed: reclaims(c, size.GPUs()), AtQuota: admit.OverQuota(c.Gang), MaxGround: upTo,
		InWindow: mayClearWindow(c, upTo),
	}}
}

// OfferPreemption offers a preemption, or a wait if a victim is still protected.
func OfferPreemption(c *place.Chooser, size placement.Size) {
	s := newSearch(c, size, protect.AsOwner)
	if s.claim.AtQuota {
		s.claim.MaxGround = protect.ByLoan
	}
	if size.Warm != "" && c.Front && !c.MustStart {
		s.maxDelay = c.Gang.Shape.Load
	}
	if o := s.option(); o != nil {
		c.Offer(o)
	}
}

// option returns the result of the search, or nil.
func (s *victimSearch) option() *place.Option {
	return s.optionFor(s.choose())
}

// optionFor returns the option that displaces the chosen runs for a placement. It returns nil if placed is nil.
func (s *victimSearch) optionFor(chosen []preemption.Candidate, placed *placement.Result) *place.Option {
	if placed == nil {
		return nil
	}
	e := s.Engine
	o := &place.Option{Action: place.Preempt, Target: placed, Holds: e.Calendar.HoldsOf(placed.Members)}
	o.Victims, _ = s.arrange(chosen, placed)
	if !slices.ContainsFunc(o.Victims, func(v *protect.Victim) bool { return v.Ground != protect.ByEnd }) {
		return nil
	}
	for _, v := range o.Victims {
		protected := max(0, v.From.Sub(e.Now))
		o.VictimLoss += s.loss(v.Run, v.Wasted)
		o.Delay = max(o.Delay, protected+v.Duration()*time.Duration(btoi(s.claim.MaxGround != protect.ByEnd)))
		if protected > 0 {
			o.Action = place.Wait
		}
	}
	if o.Action == place.Wait {
		start := e.Now.Add(o.Delay).UnixNano()
		o.Reservation = &reservation.Reservation{From: start, Start: start, Until: reservation.After(placed.End, o.Delay), Holds: o.Holds}
		if reservation.HitsWindow(o.Holds, s.Access.Settled(), o.Reservation.Run()) {
			return nil
		}
	}
	return o
}

func (s *victimSearch) sameLanes(r *state.Run) bool {
	return s.Gang.Shape.LoadMatters && r.Shape.Lane == s.Gang.Shape.Lane && r.Size.PerNode == s.size.PerNode
}

// staysParked reports whether a run's model would stay in host RAM if the gang took its lanes.
func (s *victimSearch) staysParked(r *state.Run) bool {
	if !s.Engine.Cluster.HasParking() || !s.Gang.Shape.LoadMatters || r.Size.PerNode != s.size.PerNode {
		return false
	}
	return !slices.ContainsFunc(r.Seats, func(at *state.Seat) bool {
		if at == nil {
			return false
		}
		l := at.Node.Lane(at.GPUs)
		return l == nil || !l.CanSwitchTo(s.Gang.Shape.Lane, at.GPUs) || l.RAM.Full() && !l.RAM.Has(s.Gang.Shape.Lane)
	})
}

// victim returns on what ground, when and how the gang could displace a run.
func (s *victimSearch) victim(r *state.Run) protect.Victim {
	e := s.Engine
	v := protect.Victim{Run: r}
	starting := r.FirstStepOverdue(&e.Config, e.Now) && e.Now.Before(protect.StartProtectedUntil(r, s.Gang.Tier))
	if r.Stop == nil && (!starting || s.intrudes(r)) {
		v.Verdict = s.claim.Judge(r, s.sameLanes(r) || s.staysParked(r))
	}
	switch {
	case s.claim.MaxGround == protect.ByEnd && r.End.After(e.Now) && (v.Ground == protect.NoGround && r.End.Sub(e.Now) <= contract.MaxDrain || v.From.After(r.End)):
		v.Verdict = protect.Verdict{Ground: protect.ByEnd, From: r.End}
	case v.Ground == protect.ByWindow:
		v.Halt = protect.HaltByWindow(r, s.Gang.Tier, e.Now, e.Config.Policy)
	case v.Ground != protect.NoGround:
		v.Halt = protect.HaltFor(r, s.Gang.Tier, v.Optional, e.Now, e.Config.Policy)
	}
	return v
}

// appendCandidate adds a run if the gang may displace it.
func (s *victimSearch) appendCandidate(out []preemption.Candidate, r *state.Run) []preemption.Candidate {
	pending := s.Gang
	v := s.victim(r)
	if v.Ground == protect.NoGround {
		return out
	}
	protected := max(0, v.From.Sub(s.Engine.Now))
	if protected > s.maxDelay {
		return out
	}
	delay := protected + max(0, v.Duration()-protect.Grace(pending.Tier))
	c := preemption.Candidate{Run: r, Draws: v.Draws, Loss: s.loss(r, v.Wasted) + float64(s.size.GPUs())*delay.Seconds()/place.BaseGPUTimePrice}
	if by := contract.DeadlineOf(r.Spec); !by.IsZero() && !r.End.After(by) && r.End.Add(v.Wasted+pending.Shape.Load+pending.MinRunTime).After(by) {
		c.Loss += float64(r.Size.GPUs()) * missedDeadlineLoss.Seconds()
	}
	if lastResort(&s.claim, &v) || causesCascade(&s.claim, &v) {
		c.Loss += float64(r.Size.GPUs()) * lastResortLoss.Seconds()
	}
	s.movingGPUs += r.Size.GPUs() * btoi(v.Ground == protect.ByMove)
	return append(out, c)
}

// loss returns what stopping a run wastes, in GPU-seconds: lost run time, and its next startup.
func (s *victimSearch) loss(r *state.Run, lost time.Duration) float64 {
	restart := r.Shape.Load
	switch {
	case s.sameLanes(r):
		restart = 0
	case s.staysParked(r):
		restart = r.Shape.Wake
	case s.Gang.Shape.LoadMatters && r.Shape.Lane != "":
		restart = time.Duration(float64(restart) * (0.5 + place.ValueOf(s.Engine, r.Shape.Pool(&r.Size)).Need))
	}
	if s.Engine.Config.Policy.Checkpoints(r.Spec) {
		restore := r.Spec.Checkpoint.Restore
		// The preemptor will still hold the victim's nodes when the upload ends, so the victim has to download its
		// checkpoint elsewhere.
		if s.Gang.MinRunTime > r.UploadTime {
			restore += r.UploadTime
		}
		restart = max(restart, restore)
	}
	return float64(r.Size.GPUs()) * (lost + restart).Seconds()
}

// candidates lists the runs that the gang may stop, in no order. It takes at most limit from
// each group, youngest first, and reports whether that left any out.
func (s *victimSearch) candidates(limit int) (out []preemption.Candidate, truncatedSample bool) {
	pending := s.Gang
	e := s.Engine
	general := s.claim.ByTierOnly()
	horizon := e.Now.UnixNano() + int64(s.maxDelay)
	add := func(r *state.Run) {
		if (!general || r.Stop == nil && !protect.ProtectedFrom(r, pending.Tier, horizon)) && (!s.size.Parked || r.HasLane(s.size.Lanes())) {
			out = s.appendCandidate(out, r)
		}
	}
	s.movingGPUs = 0
	if !general {
		models := e.UsableModels(pending.Shape)
		for _, r := range e.Runs.ByEnd {
			if (r.Tier.Priority <= pending.Tier.Priority || pending.Tier.Outranks(r) || protect.MayRecall(e, r, pending) || s.intrudes(r) || s.claim.MaxGround == protect.ByEnd) &&
				slices.Contains(models, r.GPU) && s.Evictions.MayPreemptIn(r.Shape.Pool(&r.Size), &s.size) {
				add(r)
			}
		}
		return out, false
	}
	for g := range state.LowerGroups(pending.Tier, e.Tiers) {
		if !s.Evictions.MayPreemptIn(g.Pool, &s.size) || s.Order.Surplus(g.Tier, s.size.GPUs()) <= 0 {
			continue
		}
		protected := g.Protected(e.Now)
		for _, runs := range [][]*state.Run{g.Runs[:len(g.Runs)-len(protected)], protected} {
			i := len(runs) - 1
			before := len(out)
			for ; i >= 0 && len(out)-before < limit; i-- {
				add(runs[i])
			}
			truncatedSample = truncatedSample || i >= 0
		}
	}
	return out, truncatedSample
}

// choose returns the victims and the placement that they free. If the gang's load time matters, the victims need not
// be the very cheapest, so choose first tries a shortlist.
func (s *victimSearch) choose() (chosen []preemption.Candidate, placed *placement.Result) {
	e := s.Engine
	size := &s.size
	if s.claim.AtQuota {
		placed = s.unreservedFit()
		if placed != nil {
			return nil, placed
		}
	}
	shortlistLen := size.Members + extraVictims
	domains := func(model string) []*cluster.Domain { return e.Shapes.UsableDomains(size, model) }
	if s.Gang.Shape.LoadMatters && size.Require < 0 && s.claim.MaxGround < protect.ByMove {
		sample, truncatedSample := s.candidates(sampledVictims + size.Members)
		if !truncatedSample && !s.mayFree(sample) {
			return nil, nil
		}
		chosen, placed = s.search(preemption.Cheapest(sample, shortlistLen), domains)
		if placed != nil || !truncatedSample && len(sample) <= shortlistLen {
			return chosen, placed
		}
	}
	bounded := s.maxDelay == 0 && s.claim.ByTierOnly()
	if bounded && !hasVictims(e, &s.Evictions, size) {
		return nil, nil
	}
	all, _ := s.candidates(math.MaxInt)
	if !s.mayFree(all) || s.claim.MaxGround >= protect.ByMove && !s.withinBudgets(all) {
		return nil, nil
	}
	if bounded && size.Require >= 0 {
		domains = clearableDomains(e, s.Gang.Tier, size)
	}
	slices.SortFunc(all, preemption.Candidate.Compare)
	return s.search(all, domains)
}

// search chooses among candidates, which are ordered by loss.
func (s *victimSearch) search(candidates []preemption.Candidate, domains func(model string) []*cluster.Domain) ([]preemption.Candidate, *placement.Result) {
	e := s.Engine
	size := &s.size
	defer e.Cluster.Rollback(e.Cluster.Mark())
	if size.Warm == "" || size.Parked {
		s.Evictions.HideForbidden(size)
	}
	end := e.Shapes.LatestEnd(s.Timing, size, protect.Grace(s.Gang.Tier))
	yields := s.Timing.AssumedEnd(end)
	if reserve.MayBorrow(s.Chooser) {
		yields = min(yields, e.Now.Add(protect.MinHoldTime(&e.Config, s.Gang)).UnixNano())
	}
	chosen, placed, truncated := e.Selector.ChooseVictims(&preemption.Query{
		Timing: s.Timing, Size: *size, Access: s.accessAgainst(candidates), End: end, YieldsAt: yields,
		Candidates: func() []preemption.Candidate { return candidates }, Domains: domains, Veto: s.veto,
	})
	e.Counts.CutSearches += truncated
	return chosen, placed
}

// mayFree reports whether the candidates and the free GPUs might be enough. Only a false result is certain.
func (s *victimSearch) mayFree(candidates []preemption.Candidate) bool {
	size := &s.size
	gpus := 0
	members := 0
	for _, c := range candidates {
		r := c.Run.(*state.Run)
		gpus += r.UnreservedGPUs(s.Engine.Calendar)
		members += r.HeldSeats
		if gpus >= size.GPUs() {
			return true
		}
	}
	if size.Warm != "" {
		return gpus > 0 && s.Engine.Shapes.HasFreeLanes(size.Lanes(), size.Members-members)
	}
	return gpus > 0 && gpus+s.Engine.Cluster.GPUs(cluster.Free) >= size.GPUs()
}

// withinBudgets reports whether the candidates' budgets might allow enough GPUs. Only a false result is certain. A
// move frees no GPUs.
func (s *victimSearch) withinBudgets(candidates []preemption.Candidate) bool {
	type total struct{ all, limit int }
	gpus := s.Engine.Cluster.GPUs(cluster.Free) - s.movingGPUs
	totals := make(map[*preemption.Budget]total)
	for _, c := range candidates {
		if size := c.Run.(*state.Run).Size.GPUs(); len(c.Draws) == 0 {
			gpus += size
		} else {
			d := c.Draws[0]
			t := totals[c.Draws[0].From]
			totals[d.From] = total{t.all + size, max(t.limit, int(d.From.GPUs-d.MinRemaining)+max(size, int(d.GPUs)))}
		}
	}
	for _, t := range totals {
		gpus += min(t.all, t.limit)
	}
	return gpus >= s.size.GPUs()
}

// unreservedFit places the gang on free GPUs that a plan may hold.
func (s *victimSearch) unreservedFit() *placement.Result {
	e := s.Engine
	defer e.Cluster.Rollback(e.Cluster.Mark())
	end := e.Calendar.Cutoff(e.Shapes.LatestEnd(s.Timing, &s.size, protect.Grace(s.Gang.Tier)))
	e.Calendar.HideReserved(s.Timing.AssumedEnd(end))
	e.Calendar.HideWindows(s.Access, e.SpanUntil(end))
	return e.Placer.Place(s.Timing, s.size)
}

// veto returns a run that must not be among the victims, or nil.
func (s *victimSearch) veto(chosen []preemption.Candidate, placed *placement.Result) preemption.Run {
	if _, excluded := s.arrange(chosen, placed); excluded != nil {
		return excluded
	}
	return nil
}

// lastResort reports whether other runs should be stopped before v. Three kinds of victims are a last resort:
//   - another owner's run, if the gang's own runs fill its quota or guarantee
//   - a borrower's run that is within its guarantee, because the borrower's lower tiers go first
//   - a run that would move, if the claim also allows the grounds after ByMove, because it may find no destination
func lastResort(c *protect.Claim, v *protect.Victim) bool {
	switch gangOwner := c.Gang.Tenant.AccountAgainst(v.Tenant); {
	case c.AtQuota:
		return v.Tenant.Top() != c.Gang.Tenant.Top()
	case v.Ground == protect.AsOwner:
		return !gangOwner.Covers(c.GPUs) || entitlement.Of(c.Engine).Guarantees(v.Tenant, v.Tier, 0) && v.Tenant.Top() != gangOwner.Top()
	}
	return v.Ground == protect.ByMove && c.MaxGround > protect.ByMove
}
