package order

import (
	"math"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// FirstEntitled returns a tier's first gang if a min_share or the flood limit lets it go ahead of higher tiers. It
// also returns which of the two rules applies.
func (o *Ordering) FirstEntitled(t *state.Tier) (*state.Pending, state.Phase) {
	if !o.BelowEntitlement(t) {
		return nil, state.ByShare
	}
	if pending := o.firstToOvertake(t); pending != nil && o.OvertakingPhase(pending) != state.ByShare {
		return pending, o.OvertakingPhase(pending)
	}
	return nil, state.ByShare
}

// firstToOvertake returns a tier's first gang that would benefit from going ahead of higher tiers.
func (o *Ordering) firstToOvertake(t *state.Tier) *state.Pending {
	return o.firstAmong(t, func(l *state.TenantLine) *state.Pending { return o.firstIn(l, o.GainsByOvertaking) })
}

// FirstGuaranteed returns a tier's first gang that is within a guarantee.
func (o *Ordering) FirstGuaranteed(t *state.Tier) *state.Pending {
	return o.firstAmong(t, func(l *state.TenantLine) *state.Pending {
		// Leave out the planned GPUs, so that a gang with a plan keeps its position.
		if !o.Guarantees(l.Tenant, t, 1-l.Tenant.Planned) {
			return nil
		}
		return o.firstIn(l, func(pending *state.Pending) bool {
			return o.WithinGuarantee(pending, contract.FewestGPUs(pending.Spec))
		})
	})
}

// CreditCandidate returns the gang for which a tier accumulates credit.
func CreditCandidate(rules entitlement.Rules, t *state.Tier) *state.Pending {
	return NewRunnableOrdering(rules.Engine).firstToOvertake(t)
}

// EntitledAt returns when the passage of time alone may let a tier's first gang go ahead of higher tiers, or the zero time.
func EntitledAt(rules entitlement.Rules, t *state.Tier) time.Time {
	e := rules.Engine
	switch {
	case !t.Head.Queued() || e.Config.Policy.Arrival:
	case t.MinShare == 0 && t.Index > 0:
		return e.Now.Add(e.Config.FloodLimit - t.BlockedFor)
	case rules.Shortfall(t) > 0:
		if pending := CreditCandidate(rules, t); pending != nil && rules.OvertakingPhase(pending) == state.ByShare {
			return e.Now.Add(time.Duration(math.Ceil((rules.CreditCost(pending) - t.Credit) / rules.Shortfall(t) * float64(time.Second))))
		}
	}
	return time.Time{}
}
