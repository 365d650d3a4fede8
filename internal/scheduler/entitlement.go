package scheduler

import (
	"math"
	"time"

	"github.com/gangd/gangd/internal/scheduler/fairshare"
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
	return w.tenant.WithinGuarantee(gpus) && !en.e.cfg.Policy.Arrival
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
	return min(max(tuning.minSlice, tuning.sliceRestarts*restart), tuning.maxProtection)
}

// creditCost is what a start on credit costs, in GPU-seconds. A gang that can checkpoint
// pays for one slice at a time.
func (en entitlements) creditCost(w *pending) float64 {
	work := w.estimate - w.Done
	if en.e.cfg.Policy.checkpoints(w.Spec) {
		work = min(work, w.slice())
	}
	return float64(w.Spec.GPUs) * work.Seconds()
}

// grant returns how a gang that starts with so many GPUs is protected from higher tiers:
// until it ends, or for a slice. It charges any credit that the start uses.
func (en entitlements) grant(w *pending, gpus int, ph phase) (owed bool, slice time.Duration) {
	switch {
	case en.e.cfg.Policy.Arrival:
	case float64(gpus) <= en.shortfall(w.tier), en.withinGuarantee(w, gpus):
		return true, 0
	case ph == byFlood:
		if float64(w.tier.running+gpus) > tuning.floodShare*float64(en.e.capacity()) {
			w.tier.blockedFor = -w.slice() // the higher tiers get a turn after this slice
		}
		return false, w.slice()
	case ph == byMinShare && w.tier.credit >= en.creditCost(w):
		if w.tier.credit -= en.creditCost(w); en.e.cfg.Policy.checkpoints(w.Spec) {
			return false, w.slice()
		}
		return true, 0
	}
	return false, 0
}

// saver returns the gang for which a tier accumulates credit.
func (en entitlements) saver(t *tier) *pending { return newOrdering(en.e, en.e.runnable).first(t) }

// accrueCredit adds a tier's shortfall over some time to its credit.
func (en entitlements) accrueCredit(t *tier, elapsed time.Duration) {
	shortfall := en.shortfall(t)
	if shortfall <= 0 {
		return
	}
	limit := t.MinShare * float64(en.e.capacity()) * tuning.creditCap.Seconds()
	if w := en.saver(t); w != nil {
		limit = max(limit, en.creditCost(w))
	}
	t.credit = min(t.credit+shortfall*elapsed.Seconds(), max(limit, t.credit))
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
