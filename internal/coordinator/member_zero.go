package coordinator

import (
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
)

// handleRanksDone handles a keeper's report that its ranks have succeeded. If the keeper is member 0's, and the gang ends
// when member 0 does, the other members are stopped.
func (c *Core) handleRanksDone(l *lanes.Lane, in msg.KeeperRanksDone) {
	if g := c.gangs.ActiveOfRun(in.Run); g != nil && l == g.Lanes()[0] {
		c.gangs.MarkMemberZeroSucceeded(g)
		for _, other := range g.Lanes() {
			if g.HasUnfinishedMemberOn(other) {
				c.followMemberZero(other)
			}
		}
	}
}

// followMemberZero orders a running member to complete, if its gang ends when member 0 does and member 0 has
// succeeded. The order is not stored, because a keeper that reconnects repeats KeeperAccepted and KeeperRanksDone,
// which triggers it again.
func (c *Core) followMemberZero(l *lanes.Lane) {
	if g := c.gangs.ActiveOfRun(l.Run()); g != nil && l.Member() > 0 && l.Stage() == lanes.RunAccepted && g.EndedByMemberZero() {
		c.step.AddAction(msg.CompleteRun{To: l.Keeper(), Run: l.Run()})
	}
}
