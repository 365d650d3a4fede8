package coordinator

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// A program's own exit is final. Its keeper records the exit on the node's disk, and the driver
// plugin reports it in the keeper's place once that is gone. A stop that comes later changes nothing.

// applyRecordedExits takes the reports of a host's keepers that have exited without reaching this leader.
func (c *Core) applyRecordedExits(uuids []string, exits []msg.RecordedExit) {
	for _, l := range c.lanes.Holding(uuids) {
		i := slices.IndexFunc(exits, func(e msg.RecordedExit) bool { return e.Lane == l.ID() })
		if i >= 0 && !l.Connected() && l.State() != gang.LaneClosed {
			c.applyRecordedExit(l, exits[i])
		}
	}
}

func (c *Core) applyRecordedExit(l *lanes.Lane, exit msg.RecordedExit) {
	var reports []msg.KeeperReport
	for _, report := range exit.Reports {
		if in, ok := report.(msg.KeeperReport); ok {
			reports = append(reports, in)
		}
	}
	if !slices.ContainsFunc(reports, func(in msg.KeeperReport) bool { return msg.RunOf(in) == l.Run() }) {
		return // it is of the lane's previous gang
	}
	if g := c.gangs.OfRun(l.Run()); g != nil && !exit.FailedAt.IsZero() && c.gangs.FailedEarlier(g, exit.FailedAt) {
		c.gangs.PeerLost(g) // the failure that is known was a consequence of this one
	}
	for _, in := range reports {
		c.observeKeeper(in)
	}
}

// awaitsRecordedExit reports whether only a lane's driver plugin can say how its run has ended, and has yet to.
func (c *Core) awaitsRecordedExit(l *lanes.Lane) bool {
	g := c.gangs.OfRun(l.Run())
	if g == nil || g.Spec().Video != "" || !g.Unfinished(l) {
		return false
	}
	undecided := c.gangs.Active(l.Run()) != nil || g.ProgramFailed() && l.Awaited()
	return undecided && l.Allocation() != "" && !l.Connected() && !c.nodes.DriverReachable(l.UUIDs())
}

// applyPostponedEnd applies Nomad's report of a lane's end, if that has waited for the driver plugin.
func (c *Core) applyPostponedEnd(l *lanes.Lane) bool {
	j, postponed := c.lanes.TakePostponedEnd(l)
	if postponed {
		c.laneJobEnded(l, j)
	}
	return postponed
}

// programFailed handles the failure of an ordinary program by its exit or crash.
func (c *Core) programFailed(l *lanes.Lane, run msg.Run, why string, exitCode int) {
	g := c.gangs.OfRun(run)
	if g == nil {
		return
	}
	c.gangs.ProgramExited(g)
	switch {
	case c.gangs.Active(run) != nil:
		c.stopper.Fail(g, failure.RunnerFailed, why, l)
	case g.CauseGuessed():
		c.gangs.CorrectCause(g, l, failure.RunnerFailed, why)
	case stoppedAfterItsFailure(g):
		c.queue.FailInstead(g, why, l, c.checkpoints.StartupStep(g))
	default:
		return
	}
	c.gangs.RecordExit(g, exitCode)
}

// stoppedAfterItsFailure reports whether a failure that arrives now must have preceded gangd's stop. A keeper
// reports none that follows its own order to stop, but a member can fail because its peers were stopped.
func stoppedAfterItsFailure(g *gangs.Gang) bool {
	a := g.EndedAttempt()
	if g.State() != gang.Preempting || len(g.Lanes()) != 1 || a == nil {
		return false
	}
	hostIsEnding := a.Cause == string(causeShutdown) || a.Cause == string(scheduler.Spot)
	return a.Cause != "" && !hostIsEnding
}

// uploadLost runs a finished gang again, because the only copy of its files is gone.
func (st *stopper) uploadLost(g *gangs.Gang, cause error) {
	why := fmt.Sprintf("its files were lost with a node before they were uploaded: %v", cause)
	st.results.Abandon(g)
	st.gangs.WithdrawSuccess(g)
	st.gangs.CorrectCause(g, nil, failure.NodeLost, why)
	st.Fail(g, failure.NodeLost, why, nil)
}
