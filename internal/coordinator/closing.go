package coordinator

import (
	"fmt"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// endLane closes a lane: gracefully if its gang has finished, and otherwise by killing its processes. A lane whose
// keeper was never admitted closes immediately.
func (st *stopper) endLane(l *lanes.Lane, why string) {
	if st.lanes.BeginClose(l, why, dispositionOf(st.gangs.OfRun(l.Run()))) {
		st.handleLaneClosed(l)
	}
}

// dispositionOf returns what happens next to a gang whose attempt is ending. g may be nil.
func dispositionOf(g *gangs.Gang) lanes.RunDisposition {
	switch {
	case g == nil:
		return lanes.RunAborted
	case g.State() == gang.Finishing, g.State() == gang.Succeeded:
		return lanes.RunFinished
	case g.State() == gang.Preempting, g.State() == gang.Recovering && !g.FailsWithoutRetry():
		return lanes.RunRestarts
	}
	return lanes.RunAborted
}

// closeIdle closes a lane only if it has no gang.
func (st *stopper) closeIdle(l *lanes.Lane, why string) {
	if l.Gang() == "" && l.State() == gang.LaneIdle {
		st.lanes.ReportCold(l)
		st.endLane(l, why)
	}
}

// loseLane gives up on a lane whose keeper cannot be reached. Its gang restarts elsewhere, and its
// GPUs are withheld until its processes are known to be gone.
func (st *stopper) loseLane(l *lanes.Lane, why string) {
	st.awaitLostWriter(l)
	if !st.lanes.MarkLost(l, why) {
		return
	}
	st.pools.HandleLaneInterrupted(l)
	st.nodes.AddFaults(l.UUIDs())
	if g := st.gangs.OfRun(l.Run()); g != nil && g.CauseGuessed() && g.HasUnfinishedMemberOn(l) {
		st.gangs.CorrectCause(g, l, failure.NodeLost, st.describeLoss(l, why)+"; its peers reported "+msg.ClassPeerLost)
		st.gangs.AvoidNode(g, l.Node())
	}
	st.blameLoss(l, why)
	st.failLost(l, why)
	st.endLane(l, why)
	st.applyLostLaneDeadlines(l)
}

// applyLostLaneDeadlines applies the deadlines of a lost lane. If the keeper has a lease, the lane's gang is detached
// only after the lease has expired. Otherwise two attempts of a gang with a writable volume could run concurrently.
func (st *stopper) applyLostLaneDeadlines(l *lanes.Lane) {
	reachable := l.Connected() && !st.nodes.Silent(l.UUIDs())
	if reachable {
		st.lanes.SetCloseDeadline(l)
		if l.CloseOverdue(st.step.Now()) {
			st.abandon(l)
		}
	}
	// A lane's record that was rebuilt after corruption lists no GPUs, so no node can confirm that the lane has ended.
	holdsNothing := len(l.UUIDs()) == 0 && l.Gang() == ""
	switch {
	case st.step.Now().Before(l.LeaseEnd()):
	case !reachable && (!l.WasAdmitted() || holdsNothing || st.nodes.Decommissioned(l.Node(), l.UUIDs())):
		st.lanes.MarkAllocationEnded(l)
		st.handleLaneClosed(l)
	case l.Gang() != "":
		st.lanes.Detach(l, st.settleRun)
	}
}

// handleLaneClosed handles a lane whose processes are gone. It settles the gang before it frees the GPUs, so that a
// requeued gang is back at its old queue position when the GPUs are reassigned.
func (st *stopper) handleLaneClosed(l *lanes.Lane) {
	if st.lanes.MarkClosed(l) {
		st.settleRun(l.Run())
		st.release(l)
	}
}

// release returns a closed lane's GPUs to the engine once Nomad also counts them as free.
// Until then, Nomad could not place the next lane there.
func (st *stopper) release(l *lanes.Lane) {
	if l.State() != gang.LaneClosed {
		return
	}
	if st.lanes.Release(l) {
		st.health.Release(func(q gang.Quarantine) bool { return q.Lane == l.ID() })
		st.nodes.Refresh(l.UUIDs()) // the lane's node may have registered under another ID since the lane opened
		st.dropNode(l.Node())
	}
	st.lanes.Delete(l)
}

// abandon gives up on a lane that did not close in time. Its gang continues without it, and its GPUs
// stay reserved until the keeper or Nomad reports that its processes have ended.
func (st *stopper) abandon(l *lanes.Lane) {
	st.awaitLostWriter(l)
	st.lanes.Abandon(l, fmt.Sprintf("processes did not exit after being killed; check for hung processes on %s", st.nodes.Name(l.Node())))
	st.step.Log("lane did not close; its GPUs remain reserved", "lane", l.ID(), "gang", l.Gang(), "node", st.nodes.Name(l.Node()))
	st.isolate(l.UUIDs(), gang.Quarantine{Why: l.Why(), Gang: l.Gang(), Attempt: l.Attempt(), Lane: l.ID()})
	st.settleRun(l.Run())
}

// dropNode deletes a node that was removed from Nomad, once none of its GPUs is in use. Its host's reports are kept,
// because the node may only have left gangd's node pool, and may return.
func (st *stopper) dropNode(id string) {
	node := st.engine.Cluster().Node(id)
	if !st.nodes.Removed(id) || node == nil || node.Used() != 0 {
		return
	}
	if err := st.engine.Send(scheduler.NodeGone{ID: id}); err != nil {
		st.step.ReportInternalError("remove node %s: %w", id, err)
		return
	}
	st.nodes.Delete(id)
	st.step.Lanes.WakeAll() // so that the node's idle lanes close
	st.pools.HandleNodeChange(id)
}
