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
	byLoan             // the run holds its GPUs on loan, and its time is up
	byMove             // the run continues on other GPUs
	byFairShare        // the run's owner has more than its share of their tier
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
	// upTo is the last ground that counts. Only reviews go beyond byLoan.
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
	// optional is set if the stop is not worth losing unsaved work.
	optional bool
	// turn is set if the run is only interrupted for the gang, whose start would otherwise break a share.
	turn bool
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
	e := c.e
	v.postpone(gang.ProtectedStartup, e.timeAt(r.protectedUntil(c.w.tier, keepsLanes)))
	if v.ground >= byMove {
		v.optional = true
		v.postpone(gang.ProtectedMinRun, r.matureAt(&e.cfg, e.now))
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
		v.ground = byTier
		ownLimit := c.ownsLower(r) && (c.guaranteed || c.atQuota)
		if !ownLimit && !(c.upTo >= byLoan && c.e.owes(r, w)) {
			c.spareMinShare(&v, r)
		}
	case c.upTo >= byLoan && c.e.owes(r, w):
		mature := r.matureAt(&c.e.cfg, c.e.now)
		v.ground = byLoan
		v.optional = !mature.IsZero() && !mature.After(later(c.e.now, r.loan.Due)) && (r.unsavedAfter == 0 || c.e.now.Before(r.loan.Due))
		v.postpone(gang.ProtectedMinRun, r.yieldsAt(&c.e.cfg, c.e.now))
	case r.tier == w.tier && r.tenant == w.tenant:
		v.rule = gang.ProtectedSameTenant
	case r.tier != w.tier || c.upTo < byFairShare || !c.e.cfg.reclaims():
		v.rule = gang.ProtectedTier
	case r.matureAt(&c.e.cfg, c.e.now).IsZero():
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
		if a.Guarantee() == 0 || c.e.cfg.Policy.Arrival {
			continue
		}
		// CPU and memory count as borrowed too, but only against a gang that could not be accused of the same.
		mine := c.w.tenant.Against(r.tenant)
		dominant := btoi(v.ground == asOwner && a.Surcharge > 0 && mine.Covers(c.gpus+mine.Surcharge+c.e.surchargeOf(c.w)))
		borrowed := c.budget(budgetKey{rule: gang.ProtectedGuarantee, account: a, tier: t}, func() float64 {
			h := c.e.cache.holdings(a)
			return float64(h.downTo(t) + dominant*h.surcharge() - a.Guarantee())
		})
		v.draw(gang.ProtectedGuarantee, preemption.Draw{From: borrowed, GPUs: float64(r.leastGiven() + dominant*r.surcharge()), Needs: 1})
	}
}

// spareMinShare protects a run while its tier is within its min_share. A gang that faces a long wait
// passes that if the run would withhold more than the share, and a short one takes a turn.
func (c *claim) spareMinShare(v *verdict, r *run) {
	surplus := c.e.entitlements().surplus(r.tier, c.gpus)
	reviewed := c.upTo >= byMove
	switch {
	case surplus >= r.tier.running, reviewed && c.withholdsMore(r):
	case reviewed && c.w.shortest <= tuning.maxDrain && !c.w.Spec.Pinned:
		v.turn = surplus < r.leastGiven()
	default:
		b := c.budget(budgetKey{rule: gang.ProtectedMinShare, tier: r.tier}, func() float64 { return float64(surplus) })
		v.draw(gang.ProtectedMinShare, preemption.Draw{From: b, GPUs: float64(r.leastGiven()), Needs: 1})
	}
}

// withholdsMore reports whether a run costs the gang more than its tier's min_share: it keeps as many
// GPUs idle as it uses, or the gang needs more than that share of a GPU model.
func (c *claim) withholdsMore(r *run) bool {
	idle := 0
	for _, s := range r.seats {
		if s != nil {
			idle += s.Node.Free().Count()
		}
	}
	shareOfModel := r.tier.MinShare * float64(c.e.cluster.Root().GPUs(cluster.Usable, r.gpu))
	return idle >= r.size.GPUs() || len(c.e.cache.usableModels(c.w.shape)) == 1 && float64(c.gpus) > shareOfModel
}

// spareFairShare decides between two owners in one tier. A gang within its owner's share takes GPUs from an owner
// above its own, as a guarantee would. Any other gang must leave the run's owner as much, for its weight, as its own
// owner will have. Debts count towards that, so gangs that cannot run side by side take turns.
func (c *claim) spareFairShare(v *verdict, r *run) {
	e := c.e
	mine, other := c.w.tenant.Against(r.tenant), r.tenant.Against(c.w.tenant)
	s := e.cache.standing(r.tier, r.spec.GPU)
	held, theirs := float64(s.Held(mine)), float64(s.Held(other))
	given, wanted := float64(r.leastGiven()+r.surcharge()), float64(c.gpus+e.surchargeOf(c.w))
	key := budgetKey{gang.ProtectedFairShare, other, r.tier, r.spec.GPU}
	takesTurns := e.returnsTurn(c.w)

	const rounding = 1e-6
	excess := theirs - s.shares[other] + rounding
	if takesTurns && mine.Bias() <= 0 && held+wanted <= s.shares[mine]+rounding && excess >= 1 {
		v.draw(gang.ProtectedFairShare, preemption.Draw{From: c.budget(key, func() float64 { return excess }), GPUs: given, Needs: 1})
		return
	}

	myBias, bias := mine.Bias(), other.Bias()
	if !takesTurns {
		myBias, bias = max(0, myBias), min(0, bias)
	}
	ratio := other.Weight / mine.Weight
	lead := c.budget(key, func() float64 { return theirs + bias - ratio*(held+myBias) })
	free := e.cluster.Root().GPUs(cluster.Free, r.gpu) * btoi(!c.atQuota && other.Surcharge == 0) // the gang is not charged for these
	gain := min(wanted, max(given, wanted-float64(free)))
	v.draw(gang.ProtectedFairShare, preemption.Draw{From: lead, GPUs: given, Needs: given + ratio*gain})
}

// takesTurn reports whether a victim lends its GPUs to the gang, rather than giving up what it had in excess.
// Within a tier, that is so if its owner is left with less, for its weight, than the gang's.
func (c *claim) takesTurn(v *victim, all []*victim) bool {
	if v.ground != byFairShare {
		return v.turn
	}
	mine, other := c.w.tenant.Against(v.tenant), v.tenant.Against(c.w.tenant)
	s := c.e.cache.standing(v.tier, v.spec.GPU)
	left := s.Held(other)
	for _, o := range all {
		if o.tier == v.tier && other.Includes(o.tenant) {
			left -= o.given()
		}
	}
	return v.next == nil && float64(left)/other.Weight < float64(s.Held(mine)+c.gpus)/mine.Weight
}

// mayMove is true if a run might continue elsewhere. The victim search finds out where.
func (c *claim) mayMove(r *run) bool {
	e := c.e
	if !e.cfg.consolidates() || r.tier.Priority > c.w.tier.Priority || r.matureAt(&e.cfg, e.now).IsZero() {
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

// setsOffChain reports whether a victim would preempt in its turn, because the gang runs too long to wait for.
func (c *claim) setsOffChain(v *victim) bool {
	if c.w.shortest <= tuning.briefRun || v.ground >= byLoan {
		return false
	}
	return slices.ContainsFunc(c.e.tiers, func(t *tier) bool { return t.running > 0 && slices.Contains(v.tier.Preempts, t.Name) })
}

// general reports whether the gang has no other victims than any gang of its tier.
func (c *claim) general() bool { return !c.guaranteed && !c.atQuota && c.upTo < byLoan }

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
