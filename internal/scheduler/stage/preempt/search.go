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
	moving int
}

func newSearch(c *place.Chooser, z placement.Size, upTo protect.Ground) victimSearch {
	z.Request = c.Engine.Placer.RelaxAvoid(z.Request)
	return victimSearch{Chooser: c, size: z, claim: protect.Claim{
		Engine: c.Engine, Gang: c.Gang, GPUs: z.GPUs(), Guaranteed: reclaims(c, z.GPUs()), AtQuota: admit.OverQuota(c.Gang), UpTo: upTo,
	}}
}

// OfferPreemption offers a preemption, or a wait if a victim is still protected.
func OfferPreemption(c *place.Chooser, z placement.Size) {
	s := newSearch(c, z, protect.AsOwner)
	if s.claim.AtQuota {
		s.claim.UpTo = protect.ByLoan
	}
	if z.Warm != "" && c.Front && !c.MustStart {
		s.maxDelay = c.Gang.Shape.Load
	}
	if o := s.option(); o != nil {
		c.Offer(o)
	}
}

// option returns the result of the search, or nil.
func (s *victimSearch) option() *place.Option {
	chosen, f := s.choose()
	if f == nil {
		return nil
	}
	e := s.Engine
	o := &place.Option{Action: place.Preempt, Target: f, Holds: e.Calendar.HoldsOf(f.Members)}
	o.Victims, _ = s.arrange(chosen, f)
	if !slices.ContainsFunc(o.Victims, func(v *protect.Victim) bool { return v.Ground != protect.ByEnd }) {
		return nil
	}
	for _, v := range o.Victims {
		protected := max(0, v.From.Sub(e.Now))
		o.Loss += s.loss(v.Run, v.Wasted)
		o.Delay = max(o.Delay, protected+v.Duration()*time.Duration(btoi(s.claim.UpTo != protect.ByEnd)))
		if protected > 0 {
			o.Action = place.Wait
		}
	}
	if o.Action == place.Wait {
		start := e.Now.Add(o.Delay).UnixNano()
		o.Reservation = &reservation.Reservation{From: start, Start: start, Until: reservation.After(f.End, o.Delay), Holds: o.Holds}
		if reservation.HitsWindow(o.Holds, o.Reservation.Until) {
			return nil
		}
	}
	return o
}

func (s *victimSearch) sameLanes(r *state.Run) bool {
	return s.Gang.Shape.LoadMatters && r.Shape.Lane == s.Gang.Shape.Lane && r.Size.PerNode == s.size.PerNode
}

// staysParked reports whether a run's model would stay in host RAM if the gang took its lanes.
func (s *victimSearch) parks(r *state.Run) bool {
	if !s.Engine.Cluster.Parks() || !s.Gang.Shape.LoadMatters || r.Size.PerNode != s.size.PerNode {
		return false
	}
	return !slices.ContainsFunc(r.Seats, func(at *state.Seat) bool {
		if at == nil {
			return false
		}
		l := at.Node.Lane(at.GPUs)
		return l == nil || !l.Switches(s.Gang.Shape.Lane, at.GPUs) || l.RAM.Full() && !l.RAM.Has(s.Gang.Shape.Lane)
	})
}

// victim returns on what ground, when and how the gang could displace a run.
func (s *victimSearch) victim(r *state.Run) protect.Victim {
	e := s.Engine
	v := protect.Victim{Run: r}
	starting := r.Starting(&e.Config, e.Now) && e.Now.Before(protect.StartProtectedUntil(r, s.Gang.Tier))
	if r.Stop == nil && !starting {
		v.Verdict = s.claim.Judge(r, s.sameLanes(r) || s.parks(r))
	}
	switch {
	case s.claim.UpTo == protect.ByEnd && r.End.After(e.Now) && (v.Ground == protect.NoGround && r.End.Sub(e.Now) <= contract.MaxDrain || v.From.After(r.End)):
		v.Verdict = protect.Verdict{Ground: protect.ByEnd, From: r.End}
	case v.Ground != protect.NoGround:
		v.Halt = protect.HaltFor(r, s.Gang.Tier, v.Optional, e.Now, e.Config.Policy)
	}
	return v
}

// appendCandidate adds a run if the gang may displace it.
func (s *victimSearch) appendCandidate(out []preemption.Candidate, r *state.Run) []preemption.Candidate {
	w := s.Gang
	v := s.victim(r)
	if v.Ground == protect.NoGround {
		return out
	}
	protected := max(0, v.From.Sub(s.Engine.Now))
	if protected > s.maxDelay {
		return out
	}
	delay := protected + max(0, v.Duration()-protect.Grace(w.Tier))
	c := preemption.Candidate{Run: r, Draws: v.Draws, Loss: s.loss(r, v.Wasted) + float64(s.size.GPUs())*delay.Seconds()/place.WasteBase}
	if by := contract.DeadlineOf(r.Spec); !by.IsZero() && !r.End.After(by) && r.End.Add(v.Wasted+w.Shape.Load+w.Shortest).After(by) {
		c.Loss += float64(r.Size.GPUs()) * missedDeadlineLoss.Seconds()
	}
	if lastResort(&s.claim, &v) || causesCascade(&s.claim, &v) {
		c.Loss += float64(r.Size.GPUs()) * lastResortLoss.Seconds()
	}
	s.moving += r.Size.GPUs() * btoi(v.Ground == protect.ByMove)
	return append(out, c)
}

// loss returns what stopping a run wastes, in GPU-seconds: lost run time, and its next startup.
func (s *victimSearch) loss(r *state.Run, lost time.Duration) float64 {
	restart := r.Shape.Load
	switch {
	case s.sameLanes(r):
		restart = 0
	case s.parks(r):
		restart = r.Shape.Wake
	case s.Gang.Shape.LoadMatters && r.Shape.Lane != "":
		restart = time.Duration(float64(restart) * (0.5 + place.ValueOf(s.Engine, r.Shape.Pool(&r.Size)).Need))
	}
	if s.Engine.Config.Policy.Checkpoints(r.Spec) {
		restore := r.Spec.Checkpoint.Restore
		if s.Gang.Shortest > r.UploadTime { // The preemptor will still hold the victim's nodes when the upload ends, so the victim has to download its checkpoint elsewhere.
			restore += r.UploadTime
		}
		restart = max(restart, restore)
	}
	return float64(r.Size.GPUs()) * (lost + restart).Seconds()
}

// candidates lists the runs that the gang may stop, in no order. It takes at most limit from
// each group, youngest first, and reports whether that left any out.
func (s *victimSearch) candidates(limit int) (out []preemption.Candidate, more bool) {
	w := s.Gang
	e := s.Engine
	general := s.claim.General()
	horizon := e.Now.UnixNano() + int64(s.maxDelay)
	add := func(r *state.Run) {
		if (!general || r.Stop == nil && !protect.ProtectedFrom(r, w.Tier, horizon)) && (!s.size.Parked || r.HasLane(s.size.Lanes())) {
			out = s.appendCandidate(out, r)
		}
	}
	s.moving = 0
	if !general {
		models := e.UsableModels(w.Shape)
		for _, r := range e.Runs.ByEnd {
			if (r.Tier.Priority <= w.Tier.Priority || w.Tier.Outranks(r) || protect.MayRecall(e, r, w) || s.claim.UpTo == protect.ByEnd) &&
				slices.Contains(models, r.GPU) && s.Lanes.Reaches(r.Shape.Pool(&r.Size), &s.size) {
				add(r)
			}
		}
		return out, false
	}
	for g := range state.LowerGroups(w.Tier, e.Tiers) {
		if !s.Lanes.Reaches(g.Pool, &s.size) || s.Order.Surplus(g.Tier, s.size.GPUs()) <= 0 {
			continue
		}
		protected := g.Protected(e.Now)
		for _, runs := range [][]*state.Run{g.Runs[:len(g.Runs)-len(protected)], protected} {
			i := len(runs) - 1
			before := len(out)
			for ; i >= 0 && len(out)-before < limit; i-- {
				add(runs[i])
			}
			more = more || i >= 0
		}
	}
	return out, more
}

// choose returns the victims and the placement that they free. If the gang's load time matters, the victims need not
// be the very cheapest, so choose first tries a shortlist.
func (s *victimSearch) choose() (chosen []preemption.Candidate, f *placement.Result) {
	e := s.Engine
	z := &s.size
	if s.claim.AtQuota {
		f = s.unreservedFit()
		if f != nil {
			return nil, f
		}
	}
	few := z.Members + extraVictims
	domains := func(model string) []*cluster.Domain { return e.Shapes.UsableDomains(z, model) }
	if s.Gang.Shape.LoadMatters && z.Require < 0 && s.claim.UpTo < protect.ByMove {
		some, more := s.candidates(sampledVictims + z.Members)
		if !more && !s.mayFree(some) {
			return nil, nil
		}
		chosen, f = s.search(preemption.Cheapest(some, few), domains)
		if f != nil || !more && len(some) <= few {
			return chosen, f
		}
	}
	bounded := s.maxDelay == 0 && s.claim.General()
	if bounded && !hasVictims(e, &s.Lanes, z) {
		return nil, nil
	}
	all, _ := s.candidates(math.MaxInt)
	if !s.mayFree(all) || s.claim.UpTo >= protect.ByMove && !s.withinBudgets(all) {
		return nil, nil
	}
	if bounded && z.Require >= 0 {
		domains = clearable(e, s.Gang.Tier, z)
	}
	slices.SortFunc(all, preemption.Candidate.Compare)
	return s.search(all, domains)
}

// search chooses among candidates, which are ordered by loss.
func (s *victimSearch) search(candidates []preemption.Candidate, domains func(model string) []*cluster.Domain) ([]preemption.Candidate, *placement.Result) {
	e := s.Engine
	z := &s.size
	defer e.Cluster.Rollback(e.Cluster.Mark())
	if z.Warm == "" || z.Parked {
		s.Lanes.HideForbidden(z)
	}
	end := e.Shapes.LatestEnd(s.Timing, z, protect.Grace(s.Gang.Tier))
	yields := end
	if reserve.MayBorrow(s.Chooser) {
		yields = min(end, e.Now.Add(protect.Commitment(&e.Config, s.Gang)).UnixNano())
	}
	chosen, f, truncated := e.Selector.ChooseVictims(&preemption.Query{
		Timing: s.Timing, Size: *z, End: end, Yields: yields,
		Candidates: func() []preemption.Candidate { return candidates }, Domains: domains, Veto: s.veto,
	})
	e.Counts.CutSearches += truncated
	return chosen, f
}

// mayFree reports whether the candidates and the free GPUs might be enough. Only a false result is certain.
func (s *victimSearch) mayFree(candidates []preemption.Candidate) bool {
	z := &s.size
	gpus := 0
	members := 0
	for _, c := range candidates {
		r := c.Run.(*state.Run)
		gpus = gpus + r.UnreservedGPUs(s.Engine.Calendar)
		members = members + r.Held
		if gpus >= z.GPUs() {
			return true
		}
	}
	if z.Warm != "" {
		return gpus > 0 && s.Engine.Shapes.HasFreeLanes(z.Lanes(), z.Members-members)
	}
	return gpus > 0 && gpus+s.Engine.Cluster.GPUs(cluster.Free) >= z.GPUs()
}

// withinBudgets reports whether the candidates' budgets might allow enough GPUs. Only a false result is certain. A
// move frees no GPUs.
func (s *victimSearch) withinBudgets(candidates []preemption.Candidate) bool {
	type total struct{ all, limit int }
	gpus := s.Engine.Cluster.GPUs(cluster.Free) - s.moving
	totals := make(map[*preemption.Budget]total)
	for _, c := range candidates {
		if size := c.Run.(*state.Run).Size.GPUs(); len(c.Draws) == 0 {
			gpus += size
		} else {
			d := c.Draws[0]
			t := totals[c.Draws[0].From]
			totals[d.From] = total{t.all + size, max(t.limit, int(d.From.GPUs-d.Needs)+max(size, int(d.GPUs)))}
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
	e.Fence(e.Calendar.Binding(e.Shapes.LatestEnd(s.Timing, &s.size, protect.Grace(s.Gang.Tier))))
	return e.Placer.Place(s.Timing, s.size)
}

// veto returns a run that must not be among the victims, or nil.
func (s *victimSearch) veto(chosen []preemption.Candidate, f *placement.Result) preemption.Run {
	if _, without := s.arrange(chosen, f); without != nil {
		return without
	}
	return nil
}

// lastResort reports whether other runs should be stopped before v. Three kinds of victims are a last resort:
//   - another owner's run, if the gang's own runs fill its quota or guarantee
//   - a borrower's run that is within its guarantee, because the borrower's lower tiers go first
//   - a run that would move, because it may find no destination
func lastResort(c *protect.Claim, v *protect.Victim) bool {
	switch mine := c.Gang.Tenant.AccountAgainst(v.Tenant); {
	case c.AtQuota:
		return v.Tenant.Top() != c.Gang.Tenant.Top()
	case v.Ground == protect.AsOwner:
		return !mine.Covers(c.GPUs) || entitlement.Of(c.Engine).Guarantees(v.Tenant, v.Tier, 0) && v.Tenant.Top() != mine.Top()
	}
	return v.Ground == protect.ByMove && c.UpTo > protect.ByMove
}
