package coordinator

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// A program's own exit is final. Its keeper records the exit on the node's disk, and the driver
// plugin reports it in the keeper's place once that is gone. A stop that comes later changes nothing.

// exitsReported takes the reports of a host's keepers that have exited without reaching this leader.
func (c *Core) exitsReported(uuids []string, exits []msg.RecordedExit) {
	holders := c.lanes.Holding(uuids)
	for _, l := range holders {
		if c.gangs.OfRun(l.Run()) == nil {
			continue
		}
		i := slices.IndexFunc(exits, func(e msg.RecordedExit) bool { return isExitOf(e, l) })
		if i >= 0 && l.State() != gang.LaneClosed {
			c.lanes.HoldExit(l, exits[i])
		}
	}
	for _, l := range holders {
		c.applyExitsOnceAllKnown(l.Run())
		c.applyPostponedEnd(l)
	}
}

// isExitOf reports whether an exit is that of a lane's current run, and not of its previous one.
func isExitOf(exit msg.RecordedExit, l *lanes.Lane) bool {
	ofRun := func(report any) bool {
		in, ok := report.(msg.KeeperReport)
		return ok && in.Sender() == l.Keeper() && msg.RunOf(in) == l.Run()
	}
	return slices.ContainsFunc(exit.Reports, ofRun)
}

// applyExitsOnceAllKnown waits for the silent members of an active attempt. Hosts reconnect in any
// order, and a silent member may have failed first, or may be lost.
func (c *Core) applyExitsOnceAllKnown(run msg.Run) {
	g := c.gangs.OfRun(run)
	if g == nil {
		return
	}
	unknown := func(l *lanes.Lane) bool {
		if l.HeldExit() != nil {
			return l.Connected() // the keeper's own reports may be on their way
		}
		return g.Unfinished(l) && l.Allocation() != "" && (!l.Connected() || c.nodes.Silent(l.UUIDs()))
	}
	if c.gangs.Active(run) == nil || !slices.ContainsFunc(g.Lanes(), unknown) {
		c.applyExits(g)
	}
}

// applyExits applies the recorded exits of a gang's members, and closes their lanes. Failures come
// first and in the order of their times, because the earliest decides the exit code.
func (c *Core) applyExits(g *gangs.Gang) {
	var failed, others []msg.RecordedExit
	for _, l := range g.Lanes() {
		switch exit := l.HeldExit(); {
		case exit == nil || l.Run() != g.Run() || l.Connected():
		case exit.FailedAt.IsZero():
			others = append(others, *exit)
		default:
			failed = append(failed, *exit)
		}
	}
	slices.SortStableFunc(failed, func(a, b msg.RecordedExit) int { return a.FailedAt.Compare(b.FailedAt) })
	exits := slices.Concat(failed, others)
	for _, exit := range exits {
		c.step.Reserve()
		for _, report := range exit.Reports {
			if in, ok := report.(msg.KeeperReport); ok {
				c.observeKeeper(in)
			}
		}
	}
	for _, exit := range exits { // a host reports only the exits of lanes that have no processes
		if l := c.lanes.Get(exit.Lane); l != nil {
			c.step.Reserve()
			c.observeKeeper(msg.KeeperClosed{Keeper: l.Keeper(), Reason: "its keeper has exited"})
		}
	}
}

// awaitsRecordedExit reports whether the end of a lane's allocation must wait for its recorded exit.
func (c *Core) awaitsRecordedExit(l *lanes.Lane) bool {
	if l.HeldExit() != nil {
		return true
	}
	g := c.gangs.OfRun(l.Run())
	givenUp := l.State() == gang.LaneLost || l.State() == gang.LaneClosed
	if g == nil || g.Spec().Video != "" || !g.Unfinished(l) || givenUp {
		return false
	}
	undecided := c.gangs.Active(l.Run()) != nil || g.Restarting() && l.Awaited()
	return undecided && l.Allocation() != "" && !c.nodes.DriverReachable(l.UUIDs())
}

// applyPostponedEnd applies Nomad's report of a lane's end, if that has waited for the driver plugin.
func (c *Core) applyPostponedEnd(l *lanes.Lane) {
	if l.HeldExit() != nil {
		return
	}
	if j, postponed := c.lanes.TakePostponedEnd(l); postponed {
		c.laneJobEnded(l, j)
	}
}

// applyKnownEnd stops waiting for further reports about a silent lane, and reports whether that has closed it.
func (c *Core) applyKnownEnd(l *lanes.Lane) bool {
	if l.HeldExit() != nil {
		c.lanes.Disconnect(l)
	}
	if g := c.gangs.OfRun(l.Run()); g != nil {
		c.applyExits(g)
	}
	c.applyPostponedEnd(l)
	return l.State() == gang.LaneClosed
}

// programFailed handles the failure of an ordinary program by its exit or crash.
func (c *Core) programFailed(l *lanes.Lane, run msg.Run, why string, exitCode int) {
	g := c.gangs.OfRun(run)
	if g == nil {
		return
	}
	c.gangs.ProgramExited(g, l.Member())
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
// reports none that follows its own order to stop, but a member can fail because a peer was stopped.
func stoppedAfterItsFailure(g *gangs.Gang) bool {
	a := g.EndedAttempt()
	if g.State() != gang.Preempting || !g.AllProgramsExited() || a == nil {
		return false
	}
	hostIsEnding := a.Cause == string(checkpoints.CauseShutdown) || a.Cause == string(scheduler.Spot)
	return a.Cause != "" && !hostIsEnding
}

// awaitsDriver reports whether a finishing gang has a node whose keepers are connected while its driver
// plugin is not, as during an upgrade of Nomad. The node has the files, and uploads them when that returns.
func (c *Core) awaitsDriver(g *gangs.Gang) bool {
	return slices.ContainsFunc(g.Members(), func(m gang.Member) bool {
		uuids := c.engine.UUIDs(m)
		return !c.nodes.DriverReachable(uuids) && slices.ContainsFunc(c.lanes.Holding(uuids), (*lanes.Lane).Connected)
	})
}

// uploadIsLost reports whether files that the store lacks are gone with their node.
func (c *Core) uploadIsLost(g *gangs.Gang) bool {
	return c.results.UploadLost(g, c.lanes.LostAfter(g)) && !c.liveness.InOutage() && !c.awaitsDriver(g)
}

// uploadLost runs a finished gang again, because the only copy of its files is gone.
func (st *stopper) uploadLost(g *gangs.Gang, cause error) {
	why := fmt.Sprintf("its files were lost with a node before they were uploaded: %v", cause)
	st.results.Abandon(g)
	st.gangs.WithdrawSuccess(g)
	st.gangs.CorrectCause(g, nil, failure.NodeLost, why)
	st.Fail(g, failure.NodeLost, why, nil)
}
