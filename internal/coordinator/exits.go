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

// When a program exits by itself, that exit decides the outcome, even if gangd stops the attempt later. The keeper
// records the exit on the node's disk. Once the keeper is gone, the driver plugin reports the recorded exit on its
// behalf.

// handleExitsReported handles the recorded exits that a host reports. They come from keepers that exited before they
// could reach this leader.
func (c *Core) handleExitsReported(uuids []string, exits []msg.RecordedExit) {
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

// isExitOf reports whether an exit belongs to a lane's current run, rather than to its previous one.
func isExitOf(exit msg.RecordedExit, l *lanes.Lane) bool {
	ofRun := func(report any) bool {
		in, ok := report.(msg.KeeperReport)
		return ok && in.Sender() == l.Keeper() && msg.RunOf(in) == l.Run()
	}
	return slices.ContainsFunc(exit.Reports, ofRun)
}

// applyExitsOnceAllKnown applies a run's recorded exits, unless the attempt is active and has a silent member. Hosts
// reconnect in any order, and the silent member may have failed first, or may be lost.
func (c *Core) applyExitsOnceAllKnown(run msg.Run) {
	g := c.gangs.OfRun(run)
	if g == nil {
		return
	}
	outcomeUnknown := func(l *lanes.Lane) bool {
		if l.HeldExit() != nil {
			return l.Connected() // the keeper's own reports may still be in flight
		}
		return g.HasUnfinishedMemberOn(l) && l.Allocation() != "" && (!l.Connected() || c.nodes.Silent(l.UUIDs()))
	}
	if c.gangs.ActiveOfRun(run) == nil || !slices.ContainsFunc(g.Lanes(), outcomeUnknown) {
		c.applyExits(g)
	}
}

// applyExits applies the recorded exits of a gang's members, and closes their lanes. Failures are applied first, in
// time order, because the earliest one determines the exit code.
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
	if g == nil || g.Spec().Video != "" || !g.HasUnfinishedMemberOn(l) || givenUp {
		return false
	}
	outcomeOpen := c.gangs.ActiveOfRun(l.Run()) != nil || g.Restarting() && l.AwaitsReconnect()
	return outcomeOpen && l.Allocation() != "" && !c.nodes.DriverReachable(l.UUIDs())
}

// applyPostponedEnd applies Nomad's report that a lane's allocation has ended, if the report was postponed to wait
// for the driver plugin.
func (c *Core) applyPostponedEnd(l *lanes.Lane) {
	if l.HeldExit() != nil {
		return
	}
	if j, postponed := c.lanes.TakePostponedEnd(l); postponed {
		c.handleLaneJobEnded(l, j)
	}
}

// applyKnownEnd stops waiting for further reports about a silent lane, and applies the ones that have arrived. It
// reports whether the lane is now closed.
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

// handleProgramFailed handles an ordinary program that crashed or exited with an error.
func (c *Core) handleProgramFailed(l *lanes.Lane, run msg.Run, why string, exitCode int) {
	g := c.gangs.OfRun(run)
	if g == nil {
		return
	}
	c.gangs.RecordProgramFailure(g, l.Member())
	switch {
	case c.gangs.ActiveOfRun(run) != nil:
		c.stopper.Fail(g, failure.RunnerFailed, why, l)
	case g.CauseGuessed():
		c.gangs.CorrectCause(g, l, failure.RunnerFailed, why)
	case failedBeforeStop(g):
		c.queue.FailInstead(g, why, l, c.checkpoints.StartupStep(g))
	default:
		return
	}
	c.gangs.RecordExit(g, exitCode)
}

// failedBeforeStop reports whether a program failure that arrives after gangd stopped the attempt must have happened
// before that stop. A keeper reports no failures after it has received its own stop order. That alone is not proof,
// because a member can also fail when a peer is stopped.
func failedBeforeStop(g *gangs.Gang) bool {
	a := g.EndedAttempt()
	if g.State() != gang.Preempting || !g.AllProgramsExited() || a == nil {
		return false
	}
	hostIsEnding := a.Cause == string(checkpoints.CauseShutdown) || a.Cause == string(scheduler.Spot)
	return a.Cause != "" && !hostIsEnding
}

// awaitsDriver reports whether a finishing gang has a node whose keepers are connected while its driver plugin is
// not, as during an upgrade of Nomad. The node still has the files, and uploads them when the plugin returns.
func (c *Core) awaitsDriver(g *gangs.Gang) bool {
	return slices.ContainsFunc(g.Members(), func(m gang.Member) bool {
		uuids := c.engine.UUIDs(m)
		return !c.nodes.DriverReachable(uuids) && slices.ContainsFunc(c.lanes.Holding(uuids), (*lanes.Lane).Connected)
	})
}

// uploadIsLost reports whether the files that are missing from the blob store were lost with their node.
func (c *Core) uploadIsLost(g *gangs.Gang) bool {
	return c.results.UploadLost(g, c.lanes.LostAfter(g)) && !c.liveness.InOutage() && !c.awaitsDriver(g)
}

// handleUploadLost restarts a finished gang, because the only copy of its files is gone.
func (st *stopper) handleUploadLost(g *gangs.Gang, cause error) {
	why := fmt.Sprintf("its files were lost with a node before they were uploaded: %v", cause)
	st.results.Abandon(g)
	st.gangs.WithdrawSuccess(g)
	st.gangs.CorrectCause(g, nil, failure.NodeLost, why)
	st.Fail(g, failure.NodeLost, why, nil)
}
