package protect

import (
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/state"
)

const explainMinShare = "is within its tier's min_share"

// protectMinShare protects a run while its tier is within its min_share. There are two exceptions. In a review, the
// gang may stop a run that blocks more GPUs than the share. And a short gang that is stuck may take a turn.
func (c *Claim) protectMinShare(v *Verdict, r *state.Run) {
	surplus := entitlement.Of(c.Engine).Surplus(r.Tier, c.GPUs)
	reviewed := c.UpTo >= ByMove
	switch {
	case surplus >= r.Tier.Running, reviewed && c.withholdsMore(r):
	case c.Stuck && c.isShort():
		v.Turn = surplus < r.MinGPUsLost()
	default:
		b := c.budget(budgetKey{rule: ganginfo.ProtectedMinShare, tier: r.Tier}, func() float64 { return float64(surplus) })
		v.draw(ganginfo.ProtectedMinShare, preemption.Draw{From: b, GPUs: float64(r.MinGPUsLost()), Needs: 1})
	}
}

// withholdsMore reports whether a run costs the gang more than its tier's min_share: it keeps as many
// GPUs idle as it uses, or the gang needs more than that share of a GPU model.
func (c *Claim) withholdsMore(r *state.Run) bool {
	idle := 0
	for _, s := range r.Seats {
		if s != nil {
			idle += s.Node.Free().Count()
		}
	}
	shareOfModel := r.Tier.MinShare * float64(c.Engine.Cluster.Root().GPUs(cluster.Usable, r.GPU))
	return idle >= r.Size.GPUs() || len(c.Engine.UsableModels(c.Gang.Shape)) == 1 && float64(c.GPUs) > shareOfModel
}
