package coordinator

import (
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
)

// ranksDone stops the other members of a gang that ends with member 0.
func (c *Core) ranksDone(l *lanes.Lane, in msg.KeeperRanksDone) {
	if g := c.gangs.Active(in.Run); g != nil && l == g.Lanes()[0] {
		c.gangs.MemberZeroSucceeded(g)
		for _, other := range g.Lanes() {
			if g.Unfinished(other) {
				c.followMemberZero(other)
			}
		}
	}
}

// followMemberZero completes a running member if the gang ends with member 0, and member 0 has succeeded. Nothing is
// stored for this, because a keeper that reconnects repeats KeeperAccepted and KeeperRanksDone.
func (c *Core) followMemberZero(l *lanes.Lane) {
	if g := c.gangs.Active(l.Run()); g != nil && l.Member() > 0 && l.Stage() == lanes.Accepted && g.EndedByMemberZero() {
		c.step.Act(msg.CompleteRun{To: l.Keeper(), Run: l.Run()})
	}
}
