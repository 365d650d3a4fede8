package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/scheduler"
)

// stopForShutdown requeues a gang that is delaying a host's shutdown. The gang saves a checkpoint first if it can. A
// gang that cannot save stops immediately, because the host does not shut down until its gangs have stopped.
func (st *stopper) stopForShutdown(g *gangs.Gang) {
	if l, deadline := st.laneOnStoppingHost(g); l != nil && !st.checkpoints.MustStop(g) && !g.OnlyUploadsLeft() {
		st.step.Reserve()
		st.checkpoints.SaveAndStop(g, scheduler.Stop{Cause: checkpoints.CauseShutdown, By: deadline})
	}
}

// laneOnStoppingHost returns an unfinished lane of the gang whose host is shutting down, and the host's deadline for
// saves. The lane is nil if there is none.
func (st *stopper) laneOnStoppingHost(g *gangs.Gang) (*lanes.Lane, time.Time) {
	for _, l := range g.Lanes() {
		if deadline := st.nodes.ShutdownBy(l.UUIDs()); !deadline.IsZero() && g.HasUnfinishedMemberOn(l) {
			return l, deadline
		}
	}
	return nil, time.Time{}
}
