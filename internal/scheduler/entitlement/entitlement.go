package entitlement

import (
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Rules evaluates the rules that let a gang go ahead of higher tiers: its tenant's guarantee, its tier's min_share,
// and the flood limit.
type Rules struct{ Engine *state.Engine }

// Of returns the rules for an engine.
func Of(e *state.Engine) Rules { return Rules{e} }

// IsEntitled reports whether a run's tier is within its min_share, or its tenant or organization is within a guarantee.
func (rules Rules) IsEntitled(r *state.Run) bool {
	return !rules.Engine.Config.Policy.Arrival && (rules.Shortfall(r.Tier) >= 0 || r.Tenant.Covers(0) || r.Tenant.Top().Covers(0))
}

// BelowEntitlement reports whether a tier holds less than its min_share or the flood limit gives it. The tier's first
// gang might then go ahead of higher tiers.
func (rules Rules) BelowEntitlement(t *state.Tier) bool {
	switch limit := rules.Engine.Config.FloodLimit; {
	case t.QueuedGangs == 0 || rules.Engine.Config.Policy.Arrival:
		return false
	case t.MinShare > 0:
		return rules.Shortfall(t) > 0
	default:
		return t.Index > 0 && limit > 0 && t.BlockedFor >= limit && float64(t.RunningGPUs) < floodShare*float64(rules.Engine.Capacity())
	}
}

// OvertakingPhase returns the rule that lets a gang go ahead of higher tiers, or ByShare if there is none. The gang
// must be the first of a tier for which BelowEntitlement is true.
func (rules Rules) OvertakingPhase(pending *state.Pending) state.Phase {
	t := pending.Tier
	switch {
	case t.MinShare == 0 && rules.flooded(pending):
		return state.ByFlood
	case t.MinShare > 0 && (float64(contract.FewestGPUs(pending.Spec)) <= rules.Shortfall(t) || t.Credit >= rules.CreditCost(pending)):
		return state.ByMinShare
	}
	return state.ByShare
}
