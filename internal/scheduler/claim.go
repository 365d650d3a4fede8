package scheduler

import (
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
	// upTo is the last ground that counts. Only reviews go beyond asOwner.
	upTo    ground
	budgets map[budgetKey]*preemption.Budget
}

// budgetKey identifies what a rule lets an account, a tier or both give up.
type budgetKey struct {
	rule    gang.Protection
	account *fairshare.Account
	tier    *tier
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
	v.postpone(r.progressProtection(keepsLanes))
	if v.ground >= byMove {
		v.postpone(gang.ProtectedMinRun, r.matureAt(&c.e.cfg))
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
	case r.tier == w.tier && r.tenant == w.tenant:
		v.rule = gang.ProtectedSameTenant
	case r.tier != w.tier || c.upTo < byFairShare || !c.e.cfg.reclaims():
		v.rule = gang.ProtectedTier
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
		if a.Guaranteed > 0 && !c.e.cfg.Policy.Arrival {
			borrowed := c.budget(budgetKey{gang.ProtectedGuarantee, a, t}, func() float64 {
				return float64(c.e.cache.holdings(a).downTo(t) - a.Guaranteed)
			})
			v.draw(gang.ProtectedGuarantee, preemption.Draw{From: borrowed, GPUs: float64(r.leastGiven()), Needs: 1})
		}
	}
}

// spareMinShare protects a run while its tier is within its min_share, and for the time that its credit paid for.
func (c *claim) spareMinShare(v *verdict, r *run) {
	v.postpone(gang.ProtectedCredit, r.ready.Add(r.paidFor(c.w, c.gpus)))
	if surplus := c.e.entitlements().surplus(r.tier, c.gpus); surplus < r.tier.running {
		b := c.budget(budgetKey{gang.ProtectedMinShare, nil, r.tier}, func() float64 { return float64(surplus) })
		v.draw(gang.ProtectedMinShare, preemption.Draw{From: b, GPUs: float64(r.leastGiven()), Needs: 1})
	}
}

// spareFairShare protects a run unless its owner would still have as much of the tier, for its weight, as
// the gang's owner. The gang is not charged for GPUs that are free. Debts make wide gangs take turns.
func (c *claim) spareFairShare(v *verdict, r *run) {
	e, mine, other := c.e, c.w.tenant.Against(r.tenant), r.tenant.Against(c.w.tenant)
	ratio := other.Weight / mine.Weight
	lead := c.budget(budgetKey{gang.ProtectedFairShare, other, r.tier}, func() float64 {
		held, bias := e.cache.holdings(mine)[r.tier.rank].charged+mine.Planned, other.Bias()
		if held == 0 && mine.Past < tuning.idleUsage*float64(c.gpus) && mine.Bias() <= 0 {
			bias = max(0, bias) // a new tenant owes it nothing
		}
		return float64(e.cache.holdings(other)[r.tier.rank].charged) + bias - ratio*(float64(held)+mine.Bias())
	})
	given := r.leastGiven() + r.surcharge()
	gain := min(c.gpus+c.w.surchargeBeside(r), max(given, c.gpus-e.cluster.Root().GPUs(cluster.Free, r.gpu)))
	v.draw(gang.ProtectedFairShare, preemption.Draw{From: lead, GPUs: float64(given), Needs: float64(given) + ratio*float64(gain)})
}

// mayMove is true if a run might continue elsewhere. The victim search finds out where.
func (c *claim) mayMove(r *run) bool {
	return c.e.cfg.consolidates() && r.tier.Priority <= c.w.tier.Priority && !r.matureAt(&c.e.cfg).IsZero() &&
		(c.guaranteed || r.size.GPUs() <= c.e.cluster.GPUs(cluster.Free))
}

// lastResort reports whether other runs should go first: the gang's own, if they fill its quota or guarantee,
// and a borrower's lower tiers. A move goes last beside other victims, because it may find no destination.
func (c *claim) lastResort(v *victim) bool {
	switch mine := c.w.tenant.Against(v.tenant); {
	case c.atQuota:
		return !c.ownsLower(v.run)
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
