package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/scheduler"
)

// stopForShutdown requeues a gang that is delaying a host's shutdown, after a save if the gang can save. A gang that
// cannot save stops immediately, because the host waits for its gangs, unlike after a spot notice.
func (st *stopper) stopForShutdown(g *gangs.Gang) {
	if l, by := st.shuttingDown(g); l != nil && !st.checkpoints.MustStop(g) && !g.OnlyUploadsLeft() {
		st.step.Reserve()
		st.checkpoints.SaveAndStop(g, scheduler.Stop{Cause: checkpoints.CauseShutdown, By: by})
	}
}

// shuttingDown returns an unfinished lane of the gang whose host is shutting down, and the host's deadline for saves.
// The lane is nil if there is none.
func (st *stopper) shuttingDown(g *gangs.Gang) (*lanes.Lane, time.Time) {
	for _, l := range g.Lanes() {
		if by := st.nodes.ShutdownBy(l.UUIDs()); !by.IsZero() && g.Unfinished(l) {
			return l, by
		}
	}
	return nil, time.Time{}
}
