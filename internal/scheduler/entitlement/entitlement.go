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

// Owed reports whether a run's tier is within its min_share, or one of its owners within its guarantee.
func (en Rules) Owed(r *state.Run) bool {
	return !en.Engine.Config.Policy.Arrival && (en.Shortfall(r.Tier) >= 0 || r.Tenant.Covers(0) || r.Tenant.Top().Covers(0))
}

// Behind reports whether a tier is below its entitlement, so that its first gang might go ahead of higher tiers.
func (en Rules) Behind(t *state.Tier) bool {
	switch limit := en.Engine.Config.FloodLimit; {
	case t.Queued == 0 || en.Engine.Config.Policy.Arrival:
		return false
	case t.MinShare > 0:
		return en.Shortfall(t) > 0
	default:
		return t.Rank > 0 && limit > 0 && t.BlockedFor >= limit && float64(t.Running) < floodShare*float64(en.Engine.Capacity())
	}
}

// Passes returns the rule that lets w go ahead of higher tiers, or ByShare if there is none. w is the first gang of a
// tier for which Behind is true.
func (en Rules) Passes(w *state.Pending) state.Phase {
	t := w.Tier
	switch {
	case t.MinShare == 0 && en.flooded(w):
		return state.ByFlood
	case t.MinShare > 0 && (float64(contract.Smallest(w.Spec)) <= en.Shortfall(t) || t.Credit >= en.CreditCost(w)):
		return state.ByMinShare
	}
	return state.ByShare
}
