package protect

import (
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/state"
)

const explainMinShare = "is within its tier's min_share"

// protectMinShare protects a run while its tier is within its min_share. There are three exceptions. The share does not
// protect a run from a gang that is wider than the share (Rules.Surplus). During a review, the gang may stop a run that
// blocks more GPUs than the share. A short gang that is stuck (Claim.Stuck) may borrow the run's GPUs for a turn.
func (c *Claim) protectMinShare(v *Verdict, r *state.Run) {
	surplus := entitlement.Of(c.Engine).Surplus(r.Tier, c.GPUs)
	reviewed := c.MaxGround >= ByMove
	switch {
	case surplus >= r.Tier.RunningGPUs, reviewed && c.blocksMoreThanShare(r):
	case c.Stuck && c.isShort():
		v.TakesTurn = surplus < r.MinGPUsLost()
	default:
		b := c.budget(budgetKey{rule: ganginfo.ProtectedMinShare, tier: r.Tier}, func() float64 { return float64(surplus) })
		v.draw(ganginfo.ProtectedMinShare, preemption.Draw{From: b, GPUs: float64(r.MinGPUsLost()), MinRemaining: 1})
	}
}

// blocksMoreThanShare reports whether a run keeps more GPUs from the gang than its tier's min_share justifies. That
// is the case if the run's nodes have as many idle GPUs as the run uses. It is also the case if the gang can use only
// one GPU model, and needs more than the tier's share of that model.
func (c *Claim) blocksMoreThanShare(r *state.Run) bool {
	idle := 0
	for _, s := range r.Seats {
		if s != nil {
			idle += s.Node.Free().Count()
		}
	}
	shareOfModel := r.Tier.MinShare * float64(c.Engine.Cluster.Root().GPUs(cluster.Usable, r.GPU))
	return idle >= r.Size.GPUs() || len(c.Engine.UsableModels(c.Gang.Shape)) == 1 && float64(c.GPUs) > shareOfModel
}
