package protect

import (
	"cmp"

	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Explain returns the text for a protection, as the predicate of a sentence about the protected run.
func Explain(p ganginfo.Protection) string { return cmp.Or(Explanations[p], "is protected") }

// Explanations holds the text that Explain returns for each protection.
var Explanations = map[ganginfo.Protection]string{
	ganginfo.ProtectedPinned:       explainPinned,
	ganginfo.ProtectedTier:         explainTier,
	ganginfo.ProtectedSameTenant:   explainSameTenant,
	ganginfo.ProtectedGuarantee:    explainGuarantee,
	ganginfo.ProtectedMinShare:     explainMinShare,
	ganginfo.ProtectedStartup:      explainStartup,
	ganginfo.ProtectedNoCheckpoint: explainNoCheckpoint,
	ganginfo.ProtectedMinRun:       explainMinRun,
	ganginfo.ProtectedFairShare:    explainShare,
	ganginfo.ProtectedWindow:       explainWindow,
	ganginfo.ProtectedNoTurn:       explainNoTurn,
}

// DrawnBy adds up what stopping all runs on some GPUs would take from each budget.
func (c *Claim) DrawnBy(holds []reservation.Hold) map[*preemption.Budget]float64 {
	drawn := make(map[*preemption.Budget]float64)
	seen := make(map[*state.Run]bool)
	for r := range c.Engine.Runs.On(holds) {
		if !seen[r] {
			seen[r] = true
			for _, d := range c.MayStop(r).Draws {
				drawn[d.From] += d.GPUs
			}
		}
	}
	return drawn
}

// JudgeWithOthers returns a verdict that names the rule, if any, that keeps a run from being stopped together with
// the other runs that block the gang. drawn is the result of DrawnBy.
func (c *Claim) JudgeWithOthers(r *state.Run, drawn map[*preemption.Budget]float64) Verdict {
	v := c.MayStop(r)
	if v.Ground == NoGround {
		return v
	}
	for _, d := range v.Draws {
		for key, budget := range c.budgets {
			if budget == d.From && budget.GPUs-drawn[budget]+d.GPUs < d.MinRemaining {
				return Verdict{Rule: key.rule}
			}
		}
	}
	return Verdict{}
}
