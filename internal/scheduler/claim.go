package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/preemption"
)

// ground is why a pending gang may take a run's GPUs.
type ground int

const (
	noGround    ground = iota
	byTier             // its tier preempts the run's
	asOwner            // the run borrows GPUs of its guarantee
	byMove             // the run continues on other GPUs
	byFairShare        // the run's owner has more than its share of their tier, or the run has leased its GPUs
	byEnd              // the run is about to end by itself
)

// claim decides which runs a pending gang may displace. It judges every run by what its tier and its
// owners hold now, so no right outlasts the situation that gave it. It is valid until the next start or stop.
type claim struct {
	e    *Engine
	w    *pending
	gpus int
	// guaranteed is set if the gang is within a guarantee, and atQuota if it exceeds a quota.
	guaranteed, atQuota bool
	// upTo is the last ground that counts. Only reviews go beyond asOwner.
	upTo    ground
	budgets map[budgetKey]*preemption.Budget
}

// budgetKey identifies what a rule lets an account, a tier or both give up.
type budgetKey struct {
	rule    gang.Protection
	account *fairshare.Account
	tier    *tier
	gpu     string // that the victims require
}

// verdict says whether and from when a run may be displaced.
type verdict struct {
	ground ground
	// rule protects the run until from, or indefinitely if there is no ground.
	rule gang.Protection
	from time.Time
	// draws limit the other runs that may be displaced with it.
	draws []preemption.Draw
}

func (v *verdict) postpone(rule gang.Protection, until time.Time) {
	if until.After(v.from) {
		v.rule, v.from = rule, until
	}
}

// draw adds a limit, and withdraws the ground if the run alone exceeds it.
func (v *verdict) draw(rule gang.Protection, d preemption.Draw) {
	switch {
	case v.ground == noGround:
	case d.From.GPUs < d.Needs:
		*v = verdict{rule: rule}
	default:
		v.draws = append(v.draws, d)
	}
}

func (c *claim) budget(key budgetKey, gpus func() float64) *preemption.Budget {
	if c.budgets[key] == nil {
		if c.budgets == nil {
			c.budgets = make(map[budgetKey]*preemption.Budget)
		}
		c.budgets[key] = &preemption.Budget{GPUs: gpus()}
	}
	return c.budgets[key]
}

// judge returns the verdict on a run. keepsLanes is set if the run would not lose its loaded weights.
func (c *claim) judge(r *run, keepsLanes bool) verdict {
	if r.spec.Pinned {
		return verdict{rule: gang.ProtectedPinned}
	}
	v := c.mayStop(r)
	if v.ground == noGround && c.upTo >= byMove && c.mayMove(r) {
		v = verdict{ground: byMove}
	}
	if v.ground == noGround {
		return v
	}
	v.postpone(r.progressProtection(keepsLanes, v.ground == asOwner))
	if v.ground == byTier && r.nearlyDone(c.w.tier, c.e.now, c.e.cfg.Policy) {
		v.postpone(gang.ProtectedNearlyDone, r.end)
	}
	if v.ground >= byMove {
		v.postpone(gang.ProtectedMinRun, r.matureAt(&c.e.cfg))
		if !r.guessed(c.e.now) && r.end.Sub(c.e.now) <= c.e.cfg.reviewPeriod() {
			v.postpone(gang.ProtectedNearlyDone, r.end)
		}
	}
	return v
}

func (c *claim) mayStop(r *run) (v verdict) {
	w, counted := c.w, r.tier
	switch {
	case c.guaranteed && r.tenant != w.tenant && r.tier.Priority <= w.tier.Priority && !c.ownsLower(r) &&
		c.e.entitlements().covers(w.tenant.Against(r.tenant), w.tier, c.gpus):
		v.ground, counted = asOwner, nil
	case w.tier.outranks(r):
		if v.ground = byTier; !c.ownsLower(r) || !c.guaranteed && !c.atQuota {
			c.spareMinShare(&v, r)
		}
	case c.upTo >= byFairShare && r.leasedFrom(w) && c.e.cfg.reclaims() && !r.matureAt(&c.e.cfg).IsZero() &&
		r.tier.rank >= w.tier.rank-1: // credit would not keep a run from further up from returning, without its lease
		v.ground = byFairShare
	case r.tier == w.tier && r.tenant == w.tenant:
		v.rule = gang.ProtectedSameTenant
	case r.tier != w.tier || c.upTo < byFairShare:
		v.rule = gang.ProtectedTier
	case !c.e.cfg.reclaims():
		v.rule = gang.ProtectedReclaimOff
	case r.matureAt(&c.e.cfg).IsZero():
		v.rule = gang.ProtectedNoCheckpoint
	default:
		v.ground = byFairShare
		c.spareFairShare(&v, r)
	}
	c.spareGuarantees(&v, r, counted)
	return v
}

// ownsLower reports whether a run belongs to the gang's tenant or organization, in a tier that it preempts.
func (c *claim) ownsLower(r *run) bool {
	return r.tenant.Top() == c.w.tenant.Top() && c.w.tier.outranks(r)
}

// spareGuarantees protects a run unless its owners borrow at least one GPU. Owners that it shares with
// the gang do not count. If a tier is given, the owners' lower tiers are the ones that borrow first.
func (c *claim) spareGuarantees(v *verdict, r *run, t *tier) {
	for a := r.tenant; a != nil && !a.Includes(c.w.tenant) && v.ground != noGround; a = a.Parent() {
		if a.Guaranteed == 0 || c.e.cfg.Policy.Arrival {
			continue
		}
		// CPU and memory count as borrowed too, but only against a gang that could not be accused of the same.
		mine := c.w.tenant.Against(r.tenant)
		dominant := btoi(v.ground == asOwner && a.Surcharge > 0 && mine.Covers(c.gpus+mine.Surcharge+c.e.surchargeOf(c.w)))
		borrowed := c.budget(budgetKey{rule: gang.ProtectedGuarantee, account: a, tier: t}, func() float64 {
			h := c.e.cache.holdings(a)
			return float64(h.downTo(t) + dominant*h.surcharge() - a.Guaranteed)
		})
		v.draw(gang.ProtectedGuarantee, preemption.Draw{From: borrowed, GPUs: float64(r.leastGiven() + dominant*r.surcharge()), Needs: 1})
	}
}

// spareMinShare protects a run while its tier is within its min_share, and for the time that its credit paid for.
func (c *claim) spareMinShare(v *verdict, r *run) {
	v.postpone(gang.ProtectedCredit, r.ready.Add(r.paidFor(c.w, c.gpus)))
	if surplus := c.e.entitlements().surplus(r.tier, c.gpus); surplus < r.tier.running && !(c.upTo >= byMove && c.withholdsMore(r)) {
		b := c.budget(budgetKey{rule: gang.ProtectedMinShare, tier: r.tier}, func() float64 { return float64(surplus) })
		v.draw(gang.ProtectedMinShare, preemption.Draw{From: b, GPUs: float64(r.leastGiven()), Needs: 1})
	}
}

// withholdsMore reports whether a run costs the gang more than its tier's min_share: it keeps as many
// GPUs idle as it uses, the share is free elsewhere, or the gang needs more than that share of a GPU model.
func (c *claim) withholdsMore(r *run) bool {
	nodes, share, lost := c.e.cluster, r.tier.MinShare, r.haltFor(c.w.tier, byTier, c.e.now, c.e.cfg.Policy).wasted
	if float64(tuning.lossPerSave)*lost.Seconds()*float64(r.size.GPUs()) > r.end.Sub(c.e.now).Seconds()*float64(c.gpus) {
		return false // a stop would destroy too much for what it gains
	}
	return slices.ContainsFunc(r.seats, func(s *seat) bool { return s != nil && s.Node.Free().Count() >= r.size.GPUs() }) ||
		float64(nodes.GPUs(cluster.Free)) >= share*float64(c.e.capacity()) ||
		len(c.e.cache.usableModels(c.w.shape)) == 1 && float64(c.gpus) > share*float64(nodes.Root().GPUs(cluster.Usable, r.gpu))
}

// spareFairShare protects a run unless its owner would still have as much of the tier, for its weight, as
// the gang's owner. The gang is not charged for GPUs that are free. Debts make wide gangs take turns.
func (c *claim) spareFairShare(v *verdict, r *run) {
	e, mine, other := c.e, c.w.tenant.Against(r.tenant), r.tenant.Against(c.w.tenant)
	ratio := other.Weight / mine.Weight
	lead := c.budget(budgetKey{gang.ProtectedFairShare, other, r.tier, r.spec.GPU}, func() float64 {
		held, myBias, bias := e.contested(mine, r)+mine.Planned, mine.Bias(), other.Bias()
		if !c.returnsTurn() {
			myBias, bias = max(0, myBias), min(0, bias)
		}
		if held == 0 && mine.Past < tuning.idleUsage*float64(c.gpus) && myBias <= 0 && e.now.Sub(c.w.Submitted) < 2*tuning.turn {
			bias = max(0, bias) // a new tenant owes it nothing
		}
		return float64(e.contested(other, r)) + bias - ratio*(float64(held)+myBias)
	})
	given, free := r.leastGiven()+r.surcharge(), e.cluster.Root().GPUs(cluster.Free, r.gpu)*btoi(!c.atQuota && other.Surcharge == 0)
	wanted := c.gpus + e.surchargeOf(c.w)
	gain := min(wanted, max(given, wanted-free))
	v.draw(gang.ProtectedFairShare, preemption.Draw{From: lead, GPUs: float64(given), Needs: float64(given) + ratio*float64(gain)})
}

// returnsTurn reports whether the tenant's next gangs would give back what exceeds its share, by a checkpoint or by ending.
func (c *claim) returnsTurn() bool {
	keeps := func(w *pending) bool {
		return !w.Held && !c.e.cfg.reclaimable(w.Spec) && w.shortest > tuning.turn
	}
	at, _ := c.w.tier.findLine(c.w.tenant.Name)
	next := c.w.tier.lines[at].All()
	return !keeps(c.w) && !slices.ContainsFunc(next[:min(len(next), tuning.reservations)], keeps)
}

// mayMove is true if a run might continue elsewhere. The victim search finds out where.
func (c *claim) mayMove(r *run) bool {
	e := c.e
	if !e.cfg.consolidates() || r.tier.Priority > c.w.tier.Priority || r.matureAt(&e.cfg).IsZero() {
		return false
	}
	return c.guaranteed || slices.ContainsFunc(e.placer.ModelsFor(r.size.Request), func(model string) bool {
		return r.shape.speedOn(model) >= r.shape.speedOn(r.gpu) && e.cluster.Root().NodesWith(cluster.Free, model, r.size.PerNode) > 0
	})
}

// lastResort reports whether other runs should go first: the gang's own, if they fill its quota or guarantee,
// and a borrower's lower tiers. A move goes last beside other victims, because it may find no destination.
func (c *claim) lastResort(v *victim) bool {
	switch mine := c.w.tenant.Against(v.tenant); {
	case c.atQuota:
		return v.tenant.Top() != c.w.tenant.Top()
	case v.ground == asOwner:
		return !mine.Covers(c.gpus) || c.e.entitlements().guarantees(v.tenant, v.tier, 0) && v.tenant.Top() != mine.Top()
	}
	return v.ground == byMove && c.upTo > byMove
}

// general reports whether the gang has no other victims than any gang of its tier.
func (c *claim) general() bool { return !c.guaranteed && !c.atQuota && c.upTo < byMove }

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
