package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/scheduler"
)

// leaveShutdown requeues a gang that holds up a host's shutdown, after a save if it can make one.
// Unlike with a spot notice, the host waits for its gangs, so the others stop at once.
func (st *stopper) leaveShutdown(g *gangs.Gang) {
	if l, by := st.shuttingDown(g); l != nil && !st.checkpoints.MustStop(g) && !g.OnlyUploadsLeft() {
		st.step.Reserve()
		st.checkpoints.SaveAndStop(g, scheduler.Stop{Cause: checkpoints.CauseShutdown, By: by})
	}
}

// shuttingDown returns a lane that the gang needs on a host that is shutting down, or nil, and its deadline for saves.
func (st *stopper) shuttingDown(g *gangs.Gang) (*lanes.Lane, time.Time) {
	for _, l := range g.Lanes() {
		if by := st.nodes.ShutdownBy(l.UUIDs()); !by.IsZero() && g.Unfinished(l) {
			return l, by
		}
	}
	return nil, time.Time{}
}
