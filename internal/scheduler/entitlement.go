package scheduler

import (
	"math"
	"time"

	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// entitlements holds the rules under which a gang passes higher tiers: its tenant's
// guarantee, its tier's min_share, and the limit on floods.
type entitlements struct{ e *Engine }

func (e *Engine) entitlements() entitlements { return entitlements{e} }

// CheckTenants reports whether gangs of these tenants may be submitted together: the number
// of unconfigured tenants is limited. Its error is a *gang.RefusedError.
func (e *Engine) CheckTenants(now time.Time, names ...string) error {
	return e.ledger.Admit(now, names)
}

// withinGuarantee reports whether a gang's tenant, or its organization, stays within its guarantee with so many GPUs more.
func (en entitlements) withinGuarantee(w *pending, gpus int) bool {
	if w.plan != nil { // the accounts already include it
		gpus -= w.plan.more
	}
	return en.guarantees(w.tenant, w.tier, gpus)
}

func (en entitlements) guarantees(tenant *fairshare.Account, t *tier, gpus int) bool {
	return tenant.Top().Guarantee() > 0 && (en.covers(tenant, t, gpus) || en.covers(tenant.Top(), t, gpus))
}

// covers reports whether an account's guarantee has room for so many GPUs more in a tier. Its lower tiers do not count.
func (en entitlements) covers(a *fairshare.Account, t *tier, gpus int) bool {
	if a.Guarantee() < max(1, a.Planned+gpus) || en.e.cfg.Policy.Arrival {
		return false
	}
	if a.Covers(gpus) {
		return true
	}
	h := en.e.cache.holdings(a)
	return a.Covers(gpus + h.downTo(t) - h.downTo(nil))
}

// owed reports whether a run's tier is within its min_share, or one of its owners within its guarantee.
func (en entitlements) owed(r *run) bool {
	return !en.e.cfg.Policy.Arrival && (en.shortfall(r.tier) >= 0 || r.tenant.Covers(0) || r.tenant.Top().Covers(0))
}

// surplus is how many of a tier's GPUs its min_share leaves to a preemptor of so many GPUs. The share does
// not hold against a wider one, because the tier would then withhold more than that. It earns credit instead.
func (en entitlements) surplus(t *tier, gpus int) int {
	share := int(t.MinShare * float64(en.e.capacity()))
	if gpus > share || en.e.cfg.Policy.Arrival {
		return t.running
	}
	if t.running <= share {
		return 0
	}
	return t.running - en.e.cache.releasing(t) - share
}

// shortfall is how many GPUs a tier holds below its min_share. It is negative above it.
func (en entitlements) shortfall(t *tier) float64 {
	return t.MinShare*float64(en.e.capacity()) - float64(t.running)
}

// behind reports whether a tier's first gang might pass higher tiers.
func (en entitlements) behind(t *tier) bool {
	switch limit := en.e.cfg.FloodLimit; {
	case t.queued == 0 || en.e.cfg.Policy.Arrival:
		return false
	case t.MinShare > 0:
		return en.shortfall(t) > 0
	default:
		return t.rank > 0 && limit > 0 && t.blockedFor >= limit && float64(t.running) < tuning.floodShare*float64(en.e.capacity())
	}
}

// passes returns the rule under which the first gang of a tier that is behind passes higher
// tiers, or byShare if there is none.
func (en entitlements) passes(w *pending) phase {
	t := w.tier
	switch {
	case t.MinShare == 0 && en.flooded(w):
		return byFlood
	case t.MinShare > 0 && (float64(smallest(w.Spec)) <= en.shortfall(t) || t.credit >= en.creditCost(w)):
		return byMinShare
	}
	return byShare
}

// flooded reports whether the organizations and tenants that queue in higher tiers, and are heavier
// than the gang's own, would leave less than floodShare of the cluster.
func (en entitlements) flooded(w *pending) bool {
	wanted := make(map[*fairshare.Account]int)
	for _, higher := range en.e.tiers[:w.tier.rank] {
		var grants fairshare.Grants
		for _, l := range higher.lines {
			if l.gpus > 0 && l.tenant.Heavier(w.tenant) {
				wanted[l.tenant.Against(w.tenant)] += l.demand(&grants)
			}
		}
	}
	left := en.e.capacity()
	for t, gpus := range wanted {
		left -= t.Running + gpus
	}
	return float64(left) < tuning.floodShare*float64(en.e.capacity())
}

// slice is how long a gang that passes higher tiers is protected from them.
func (w *pending) slice() time.Duration {
	restart := w.shape.load
	if c := w.Spec.Checkpoint; c != nil {
		restart = max(restart, c.Restore) + min(c.Cost, w.tier.Grace)
	}
	return min(max(tuning.minSlice, tuning.sliceRestarts*restart), tuning.maxWait)
}

// gainsByPassing reports whether a gang would get anything done ahead of the higher tiers. Beyond the min_share
// it is protected for only a slice, in which it must end or save.
func (en entitlements) gainsByPassing(w *pending) bool {
	return float64(smallest(w.Spec)) <= en.shortfall(w.tier) ||
		en.e.cfg.Policy.checkpoints(w.Spec) || w.estimate-w.Done <= tuning.maxWait
}

// paidSlice is the run time that a start on credit pays for: a slice if the gang can checkpoint, and otherwise its estimate.
func (en entitlements) paidSlice(w *pending) time.Duration {
	work := w.estimate - w.Done
	if en.e.cfg.Policy.checkpoints(w.Spec) {
		return min(work, w.slice())
	}
	return work
}

// creditCost is the credit that a start requires, in GPU-seconds.
func (en entitlements) creditCost(w *pending) float64 {
	return float64(w.Spec.GPUs) * en.paidSlice(w).Seconds()
}

// grant returns the slice that protects a gang that starts with so many GPUs.
func (en entitlements) grant(w *pending, gpus int, ph phase) time.Duration {
	switch t := w.tier; {
	case ph == byFlood:
		if float64(t.running+gpus) > tuning.floodShare*float64(en.e.capacity()) {
			t.blockedFor = -w.slice() // the higher tiers get a turn after this slice
		}
		return max(w.slice(), en.paidSlice(w))
	case ph != byMinShare:
	case float64(gpus) <= en.shortfall(t):
		return w.slice()
	case t.credit >= en.creditCost(w):
		return max(w.slice(), en.paidSlice(w))
	}
	return 0
}

// drainsTooLong reports whether a gang that passes higher tiers would close GPUs to them for too long with a reservation.
func (c *chooser) drainsTooLong(r *reservation.Reservation) bool {
	return (c.phase == byMinShare || c.phase == byFlood) && startOf(r, c.e.now).Sub(c.e.now) > tuning.maxDrain
}

// saver returns the gang for which a tier accumulates credit.
func (en entitlements) saver(t *tier) *pending {
	return newOrdering(en.e, en.e.runnable).firstToPass(t)
}

// accrueCredit credits a tier for the time below its min_share with a blocked gang, and charges it for the time above.
// Credit is limited to one longest slice of the whole cluster, so that it cannot close the cluster for hours.
func (en entitlements) accrueCredit(t *tier, elapsed time.Duration) {
	if shortfall := en.shortfall(t); shortfall < 0 || t.leader.queued() {
		limit := float64(en.e.capacity()) * tuning.maxWait.Seconds()
		t.credit = max(0, min(t.credit+shortfall*elapsed.Seconds(), limit))
	}
}

// entitledAt returns when time alone may let a tier's first gang pass, or the zero time.
func (en entitlements) entitledAt(t *tier) time.Time {
	e := en.e
	switch {
	case !t.leader.queued() || e.cfg.Policy.Arrival:
	case t.MinShare == 0 && t.rank > 0:
		return e.now.Add(e.cfg.FloodLimit - t.blockedFor)
	case en.shortfall(t) > 0:
		if w := en.saver(t); w != nil && en.passes(w) == byShare {
			return e.now.Add(time.Duration(math.Ceil((en.creditCost(w) - t.credit) / en.shortfall(t) * float64(time.Second))))
		}
	}
	return time.Time{}
}
