package coordinator

import (
	"errors"
	"fmt"
	"strings"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

// observeKeeper routes a keeper's report. Reports from unadmitted keepers and stale attempts are ignored.
func (c *Core) observeKeeper(in msg.KeeperReport) {
	c.strays.ObserveReport(in)
	l := c.lanes.Get(in.Sender().Lane)
	if l == nil || l.Allocation() == "" || l.Keeper() != in.Sender() {
		return
	}
	if r := msg.RunOf(in); c.gangs.IsForeignLane(l, r) {
		c.step.Log("ignoring keeper report for a gang outside its lane; the node may be compromised", "lane", l.ID(), "node", c.nodes.Name(l.Node()), "gang", r.Gang)
		return
	}
	if _, progress := in.(msg.KeeperStep); !progress {
		c.step.Lanes.Wake(l.ID())
	}
	c.step.Gangs.Wake(l.Gang())
	c.lanes.TrackRefusal(l, in)
	switch in := in.(type) {
	case msg.KeeperGone:
		c.lanes.Disconnect(l)
		c.applyExitsOnceAllKnown(l.Run())
	case msg.KeeperReady:
		c.lanes.EndLoad(l)
		c.launcher.handleLaneReady(l)
	case msg.KeeperModelReady:
		c.launcher.handleModelReady(l, in)
	case msg.KeeperParking:
		c.launcher.handleParkingReported(l, in)
	case msg.KeeperSwitchFailed:
		c.launcher.handleSwitchFailed(l, in)
	case msg.KeeperAccepted:
		c.launcher.handleStartAccepted(l, in)
		c.followMemberZero(l)
	case msg.KeeperRanksDone:
		c.handleRanksDone(l, in)
	case msg.KeeperStage:
		c.gangs.ObserveStage(l, in)
	case msg.KeeperStep:
		c.watchdog.recordSteps(l, in)
	case msg.KeeperSaved:
		c.checkpoints.HandleShardsSaved(l, in)
	case msg.KeeperSaveStatus:
		c.checkpoints.SaveStatus(l, in)
	case msg.KeeperInterrupted:
		c.checkpoints.RecordSignalExit(l, in)
	case msg.KeeperMissed:
		c.checkpoints.SaveMissed(in)
	case msg.KeeperCommitted:
		c.checkpoints.HandleCommitResult(in)
	case msg.KeeperPrefetched:
		c.launcher.handlePrefetched(l, in)
	case msg.KeeperCheckpointProgress:
		c.gangs.MarkTransferring(l, in.Run)
		c.checkpoints.ExtendTransferDeadline(l, in)
	case msg.KeeperActivity:
		c.gangs.ObserveActivity(l, in)
	case msg.KeeperStoreWait:
		c.handleStoreWaitChanged(l, in)
	case msg.KeeperPaused:
		c.lanes.ObservePause(l, in)
	case msg.KeeperClocks:
		c.lanes.ObserveClocks(l, in)
	case msg.KeeperDiskPressure:
		if c.disks.Observe(l, in.Pressure) {
			c.lanes.Retire(l) // the lane's files are deleted only when it closes
		}
	case msg.KeeperResult:
		c.handleResultReported(l, in)
	case msg.KeeperError:
		c.handleRunnerError(l, in)
	case msg.KeeperWarning:
		c.watchdog.runnerWarning(l, in)
	case msg.KeeperRankExit:
		c.handleRankExited(l, in)
	case msg.KeeperEnded:
		c.handleRunEnded(l, in)
	case msg.KeeperRefused:
		c.handleOrderRefused(l, in)
	case msg.KeeperClosed:
		c.handleKeeperClosed(l, in)
	default:
		c.step.ReportInternalError("unknown input type %T", in)
	}
}

// handleResultReported records a member's result. If the attempt is no longer active, the result is kept as partial
// output,
// unless it reports the success of an ordinary program.
func (c *Core) handleResultReported(l *lanes.Lane, in msg.KeeperResult) {
	if g := c.gangs.OfRun(in.Run); g != nil && in.Exited && l.Run() == in.Run {
		c.gangs.RecordProgramSuccess(g, l.Member(), in)
	} else if g := c.gangs.ActiveOfRun(in.Run); g != nil {
		c.gangs.AddResult(g, l.Member(), in)
	} else if l.Run() == in.Run {
		c.gangs.KeepAsPartial(in.Run, l.Member(), in.Artifact, in.Warning)
	}
}

// handleStoreWaitChanged handles a keeper's report that it has started or stopped waiting for the blob store.
func (c *Core) handleStoreWaitChanged(l *lanes.Lane, in msg.KeeperStoreWait) {
	if l.Run() != in.Run {
		return
	}
	g := c.gangs.ActiveOfRun(in.Run)
	if g == nil {
		if l.Yielding() && in.Result && in.Err != "" { // a yield would wait for the blocked upload
			c.stopper.endLane(l, l.YieldReason())
		}
		return
	}
	if c.lanes.ObserveStoreWait(l, in) {
		if !in.Locked {
			c.probes.ScheduleStoreCheck(l.Node())
		}
		c.step.Log("gang is waiting for the blob store", "gang", g.ID(), "node", c.nodes.Name(l.Node()), "error", step.Elide(in.Err, step.MaxCause))
	}
	c.gangs.RecordStoreWait(g)
	c.gangs.ExtendBarrier(g, c.step.Now().Add(c.cfg.readyTimeout(g)))
	if g.OnlyUploadsLeft() {
		c.engine.ReportEnding(g.Run()) // preempting it would discard finished work
	}
	c.step.Notify(g.ID())
}

// handleRunEnded handles the end of a run in one lane. If the run failed, the keeper has usually reported the cause
// earlier.
func (c *Core) handleRunEnded(l *lanes.Lane, in msg.KeeperEnded) {
	if l.Run() != in.Run {
		return
	}
	if in.Uploading {
		c.pools.HandleOutputSpooled(l)
	}
	if in.Uploading && in.Outcome != msg.OutcomeSucceeded {
		c.gangs.ExpectPartial(in.Run, l.Member())
	}
	if in.Closing {
		c.lanes.Retire(l)
	} else {
		c.lanes.RunCleared(l)
	}
	where := fmt.Sprintf("member %d on %s", l.Member(), c.nodes.Name(l.Node()))
	if in.Outcome == msg.OutcomeYielded || l.Yielding() && in.Outcome == msg.OutcomeSucceeded {
		if g := c.gangs.ActiveOfRun(in.Run); g != nil { // the restore of a Consul snapshot has erased the stop request
			c.stopper.stop(g, gang.Preempting, "", where+" left the run, but Consul has no record of a stop request", l)
		}
		if l.Run() == in.Run {
			c.stopper.handleLaneVacated(l)
		}
		return
	}
	c.lanes.RunEnded(l, in.Outcome)
	if in.Outcome == msg.OutcomeTaskStopped {
		c.stopper.endedByNomad(l, fmt.Sprintf("%s was stopped through Nomad (job stop, drain or missed heartbeat): %s", where, in.Message))
		return
	}
	switch g := c.gangs.ActiveOfRun(in.Run); {
	case g == nil:
	case in.Outcome == msg.OutcomeSucceeded && l.Stage() < lanes.RunAccepted:
		c.stopper.Fail(g, failure.RunnerFailed, where+" reported success for a run that it never started", l)
	case in.Outcome == msg.OutcomeSucceeded:
		c.lanes.MarkSucceeded(l)
		c.stopper.finish(g)
		c.freeFinishedMember(g, l)
	case in.Outcome == msg.OutcomeLeaseExpired:
		c.stopper.Fail(g, failure.LeaderUnavailable, fmt.Sprintf("%s ended: %s", where, in.Message), l)
	case in.Outcome == msg.OutcomeStoreFailed:
		c.stopper.Fail(g, failure.ResultLost, fmt.Sprintf("%s could not store its result: %s", where, in.Message), l)
	default:
		c.stopper.Fail(g, failure.RunnerFailed, fmt.Sprintf("%s ended: %s", where, in.Message), l)
	}
}

// freeFinishedMember frees the lane of a member that finishes before its peers. For example, the other members are
// done while member 0 still decodes a video.
func (c *Core) freeFinishedMember(g *gangs.Gang, l *lanes.Lane) {
	if g.State() == gang.Running && l.Member() == 0 {
		c.step.Notify(g.ID()) // the other members may never exit
	}
	if g.Spec().LoadTogether {
		return // another gang that took only this lane would unload the model from all the lanes
	}
	if g.IsOrdinaryProgram() || l.ResetsBetweenGangs() {
		return // the gang's other members may run for days, and must remain preemptible
	}
	if g.State() == gang.Running && c.lanes.Reusable(l) {
		c.engine.ReportEnding(g.Run()) // the gang's other GPUs will soon be free too
		c.stopper.handleLaneVacated(l)
	}
}

// handleOrderRefused handles an order that a keeper rejected. A keeper rejects a stop if its run has already ended, but
// the lane must still be vacated or closed.
func (c *Core) handleOrderRefused(l *lanes.Lane, in msg.KeeperRefused) {
	switch {
	case l.Yielding() && l.Run() == in.Run:
		c.stopper.handleLaneVacated(l)
	case l.State() == gang.LaneClosing && l.Run() == in.Run:
		c.step.AddAction(msg.CloseLane{To: l.Keeper(), Reason: l.Why()})
	default:
		c.step.Log("keeper rejected an order", "lane", in.Lane, "gang", in.Run.Gang, "attempt", in.Run.Attempt, "reason", in.Reason)
	}
}

// handlePublishResult handles the result of publishing a gang's manifest. The gang holds no GPUs while a publication is
// retried.
func (c *Core) handlePublishResult(in msg.Published) {
	switch g := c.gangs.OfRun(in.Run); {
	case g == nil || g.State() != gang.Finishing:
	case in.Err == nil:
		c.results.Complete(g, in.Manifest)
		c.stopper.settle(g)
	case errors.Is(in.Err, msg.ErrPublished) || c.results.Overdue(g, in.Err, c.cfg.BlobOutageTimeout):
		c.results.Abandon(g)
		c.stopper.stop(g, gang.Stopping, gang.Failed, fmt.Sprintf("failed to publish result: %v", in.Err), nil)
	case errors.Is(in.Err, msg.ErrUploadDamaged), errors.Is(in.Err, msg.ErrNotUploaded) && c.uploadIsLost(g):
		c.stopper.handleUploadLost(g, in.Err)
	default:
		if errors.Is(in.Err, msg.ErrResultMissing) && !g.Publication().Missing {
			for _, m := range g.Members() { // one of the nodes may have lost its mount
				c.probes.ScheduleStoreCheck(m.Node)
			}
		}
		c.results.RetryLater(g, in.Err)
	}
}

// handleKeeperClosed handles a lane whose runner has exited. If that was unexpected, its gang stops too.
func (c *Core) handleKeeperClosed(l *lanes.Lane, in msg.KeeperClosed) {
	c.lanes.Retire(l)
	if in.NoProgram {
		c.stopper.handleTemplateRejected(l, "could not start its program", in.Reason)
	}
	switch {
	case in.ByNomad:
		c.stopper.endedByNomad(l, fmt.Sprintf("member %d on %s was stopped through Nomad: %s", l.Member(), c.nodes.Name(l.Node()), in.Reason))
	case l.State() == gang.LaneOpening || l.State() == gang.LaneIdle:
		c.stopper.failNotReady(l, fmt.Sprintf("lane on %s closed: %s", c.nodes.Name(l.Node()), in.Reason))
	default:
		c.stopper.failLost(l, in.Reason)
	}
	c.stopper.handleLaneClosed(l)
	c.applyPostponedEnd(l)
}

// handleRunnerError handles a runner's report of a failure. It overrides an earlier report of a lost peer.
func (c *Core) handleRunnerError(l *lanes.Lane, in msg.KeeperError) {
	if in.Class == weights.ErrorClass && l.Pins() != "" {
		c.weightsUnusable(l, in.Message)
		return
	}
	if in.Class == gang.ClassGPUsNotFree {
		c.gpusNotFree(l, in)
		return
	}
	if in.Class == gang.ClassMountHung && len(c.nodes.HungMounts(l.UUIDs())) > 0 {
		c.mountHung(l, in)
		return
	}
	if in.Class != msg.ClassPeerLost && !in.Refusal && l.Run() == in.Run {
		c.lanes.Retire(l)
	}
	if in.Class == gang.ClassExit && in.ExitCode != 0 { // only a keeper sets the code, so the message is the keeper's
		c.handleProgramFailed(l, in.Run, fmt.Sprintf("rank %d: %s", in.Rank, in.Message), in.ExitCode)
		return
	}
	why := fmt.Sprintf("rank %d: %s: %s", in.Rank, in.Class, in.Message)
	g := c.gangs.OfRun(in.Run)
	if g == nil || c.gangs.ActiveOfRun(in.Run) == nil && !g.CauseGuessed() {
		return
	}
	if kind, _, _ := c.disks.Explain(g); (kind != "" || g.JustResumed(c.step.Now())) && !in.Refusal {
		in.Retryable = true // runners report ENOSPC and timeouts like any uncaught exception
	}
	switch {
	case in.Class == msg.ClassBadCheckpoint && g.ResumeCheckpoint() != nil:
		c.stopper.handleCheckpointRejected(g, l, why)
	case in.Class == msg.ClassCorrupt || in.Class == msg.ClassDisputed || in.Class == msg.ClassNotFinite:
		c.watchdog.wrongResult(g, l, in, why)
	case in.Class == msg.ClassPeerLost && g.CauseGuessed():
	case in.Class == msg.ClassPeerLost:
		c.stopper.Fail(g, failure.RanksStalled, why, l)
		c.gangs.MarkPeerLost(g)
	case !in.Retryable:
		if g.CauseGuessed() {
			c.gangs.CorrectAndRefund(g, l, failure.Fatal, why)
		}
		c.gangs.TearDownAfter(g, in)
		c.stopper.Fail(g, failure.Fatal, why, l)
	case g.CauseGuessed():
		c.gangs.Blame(g, l, why)
	default:
		c.stopper.Fail(g, failure.RunnerFailed, why, l)
	}
	c.gangs.RecordExit(g, in.ExitCode)
}

// handleRankExited handles a rank's unexpected exit. It overrides an earlier report of a lost peer.
func (c *Core) handleRankExited(l *lanes.Lane, in msg.KeeperRankExit) {
	c.lanes.Retire(l)
	if c.handleParkingOOM(l, in) {
		return
	}
	why := fmt.Sprintf("rank %d on %s exited unexpectedly: %s", in.Rank, c.nodes.Name(l.Node()), in.Message)
	if g := c.gangs.OfRun(in.Run); g != nil && g.IsOrdinaryProgram() {
		c.handleProgramFailed(l, in.Run, why, in.ExitCode)
	} else if g := c.gangs.ActiveOfRun(in.Run); g != nil {
		c.stopper.Fail(g, failure.RunnerFailed, why, l)
		c.gangs.RecordExit(g, in.ExitCode)
	} else if g := c.gangs.OfRun(in.Run); g != nil && g.CauseGuessed() {
		c.gangs.Blame(g, l, why)
		c.gangs.RecordExit(g, in.ExitCode)
	}
}

// gpusNotFree handles a keeper that started no ranks because its GPUs were not free. The node is to blame, even if
// the gang's other members timed out first.
func (c *Core) gpusNotFree(l *lanes.Lane, in msg.KeeperError) {
	c.lanes.Retire(l)
	c.nodes.Withhold(l.UUIDs(), step.Clip(in.Message))
	if l.Run() == in.Run {
		c.stopper.failOrRefund(l, failure.GPUsNotFree, fmt.Sprintf("node %s: %s", c.nodes.Name(l.Node()), in.Message))
	}
}

// mountHung handles a keeper that could not start its ranks while one of its node's network mounts does not respond.
func (c *Core) mountHung(l *lanes.Lane, in msg.KeeperError) {
	c.lanes.Retire(l)
	if l.Run() != in.Run {
		return
	}
	mounts := strings.Join(c.nodes.HungMounts(l.UUIDs()), ", ")
	c.stopper.failOrRefund(l, failure.MountHung, fmt.Sprintf("mount %s does not respond on %s: %s", mounts, c.nodes.Name(l.Node()), in.Message))
}

// weightsUnusable handles a lane whose keeper found that its pinned weights were evicted, modified or discarded. The
// node repairs its copy even if the lane is idle or its attempt has already ended.
func (c *Core) weightsUnusable(l *lanes.Lane, message string) {
	c.lanes.Retire(l)
	for digest := range strings.SplitSeq(l.Pins(), "+") {
		c.caches.Tree().RequestReverify(c.step.Now(), l.Node(), digest)
	}
	why := fmt.Sprintf("node %s: %s", c.nodes.Name(l.Node()), message)
	if c.gangs.OfRun(l.Run()) == nil {
		c.stopper.closeIdle(l, why)
	} else {
		c.stopper.failOrRefund(l, failure.WeightsUnusable, why)
	}
}

// handleParkingOOM handles an OOM kill if parked models may have caused it, and reports whether it handled the kill.
// The next attempt runs without parked models, so an OOM kill in that attempt counts as an ordinary failure.
func (c *Core) handleParkingOOM(l *lanes.Lane, in msg.KeeperRankExit) bool {
	g := c.gangs.OfRun(l.Run())
	if !in.OOMKilled || !l.HoldsOtherModels() || g == nil || g.PreviousFailure() == failure.ParkingOOM {
		return false
	}
	why := fmt.Sprintf(`rank %d on %s was OOM-killed while its lane held parked models: increase the template's "memory", or reduce its "park_memory"`,
		in.Rank, c.nodes.Name(l.Node()))
	c.stopper.failOrRefund(l, failure.ParkingOOM, why)
	return true
}
