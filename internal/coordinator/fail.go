package coordinator

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Fail ends the current attempt, and applies the verdict that package failure gives for kind. culprit is the lane in
// which the failure was observed, or nil. Fail does not check whether the retries are exhausted: settle does so once
// the processes are gone, because later reports can still correct the cause.
func (st *stopper) Fail(g *gangs.Gang, kind failure.Kind, why string, culprit *lanes.Lane) {
	st.gangs.DeductPause(g, culprit != nil)
	if mayBeSymptom(kind) && st.checkpoints.RestartIfKilledBySignal(g) {
		return
	}
	kind, why, culprit = st.rootCause(g, kind, why, culprit)
	kind, why = st.reclaims.Reclassify(g, kind, why, st.checkpoints.StartupStep(g))
	next, target := st.queue.Fail(g, kind, why, culprit, st.checkpoints.StartupStep(g))
	st.probes.HandleAttemptFailure(g)
	st.stop(g, next, target, why, culprit)
}

// failLane fails the active attempt in a lane, if there is one.
func (st *stopper) failLane(l *lanes.Lane, kind failure.Kind, why string) {
	if g := st.gangs.ActiveOfRun(l.Run()); g != nil {
		st.Fail(g, kind, why, l)
	}
}

// failOrRefund fails the attempt in a lane for a cause that spends no retry. If a peer's error has already ended the
// attempt, it corrects the cause and refunds the retry.
func (st *stopper) failOrRefund(l *lanes.Lane, kind failure.Kind, why string) {
	if g := st.gangs.OfRun(l.Run()); st.gangs.ActiveOfRun(l.Run()) != nil {
		st.Fail(g, kind, why, l)
	} else if g != nil && g.CauseGuessed() {
		st.gangs.CorrectAndRefund(g, l, kind, why)
	}
}

// rootCause replaces a symptom, such as a crash, with an external cause if one is known. Otherwise it returns its arguments.
func (st *stopper) rootCause(g *gangs.Gang, kind failure.Kind, why string, culprit *lanes.Lane) (failure.Kind, string, *lanes.Lane) {
	if g.PastMaxRun(st.step.Now()) && (kind.Verdict().Response == failure.Retry && kind != failure.ResultLost || kind == failure.LeaderUnavailable) {
		return failure.Fatal, fmt.Sprintf("exceeded max_run of %s; %s", g.Spec().MaxRun, why), culprit
	}
	if l, _ := st.laneOnStoppingHost(g); l != nil && kind.Verdict().Response == failure.Retry {
		return failure.NodeShutdown, fmt.Sprintf("%s is shutting down; %s", st.nodes.Name(l.Node()), why), l
	}
	if l := st.liveness.SuspectMember(g); l != nil && mayBeSymptom(kind) {
		kind = st.lossKind(l)
		why = st.describeLoss(l, st.liveness.DescribeSilence(l)) + "; " + why
		culprit = l
		if l.Allocation() == "" {
			kind = failure.NodeExcluded
		}
	}
	if g.JustResumed(st.step.Now()) && mayBeSymptom(kind) {
		kind = failure.LeaderUnavailable
		why += "; the gang had been paused for lack of a leader, which can trigger a program's own timeouts"
	}
	if l := g.UnresponsiveMember(); l != nil && mayBeSymptom(kind) {
		kind, why, culprit = st.blameUnresponsive(g, l, why)
	}
	kind = st.blameSwitch(g, kind, culprit)
	if culprit != nil && !g.BadModel() && kind.Verdict().Response == failure.Retry && st.lanes.TakeRefusal(culprit, g.Run()) {
		kind = failure.AfterRefusal
	}
	if l := g.WaitingForStore(); l != nil && g.State() == gang.Launching && mayBeSymptom(kind) { // the other members timed out waiting for the member that is blocked on the store
		return failure.BlobUnavailable, why + "; " + l.DescribeStoreWait(st.nodes.Name), l
	}
	if culprit != nil && culprit.EndedIdle() && !g.BadModel() && mayBeSymptom(kind) && failure.LaneEnded.Streak(g.Attempts()) < maxEndedLanes {
		kind = failure.LaneEnded
	}
	return kind, why, culprit
}

// mayBeSymptom reports whether a failure is a crash or a stall, which a fault outside the gang can cause.
func mayBeSymptom(kind failure.Kind) bool {
	return kind.Verdict().Party == gang.PartyGang && kind.Verdict().Response == failure.Retry
}

// blameUnresponsive attributes a crash or a stall of a gang's ranks to an unresponsive GPU.
func (st *stopper) blameUnresponsive(g *gangs.Gang, l *lanes.Lane, why string) (failure.Kind, string, *lanes.Lane) {
	st.lanes.Retire(l)
	kind := failure.GPUUnresponsive
	if kind.Streak(g.Attempts()) >= maxUnresponsiveAttempts {
		kind = failure.GPUFailed
	}
	return kind, fmt.Sprintf("GPU %d of member %d on %s has not responded to NVML for %s; %s",
		l.UnresponsiveGPU().Index, l.Member(), st.nodes.Name(l.Node()), st.step.Now().Sub(l.UnresponsiveGPU().Since).Round(time.Second), why), l
}

// blameSwitch returns SwitchFailed if a lane broke while it was switching models, and otherwise kind. Such a failure
// is not the gang's fault, because the gang has not run anything in the lane.
func (st *stopper) blameSwitch(g *gangs.Gang, kind failure.Kind, culprit *lanes.Lane) failure.Kind {
	switching := culprit != nil && (culprit.SwitchingModel() || culprit.Switched() && culprit.AwaitsReconnect()) // a new leader does not know whether the switch has finished until the keeper reconnects
	broke := kind == failure.NotReady || kind == failure.RunnerFailed || kind == failure.NodeLost
	if !switching || !broke || g.State() != gang.Launching || g.BadModel() {
		return kind
	}
	st.lanes.AbortSwitch(culprit)
	return failure.SwitchFailed
}

// lossKind classifies the loss of a member. A keeper with a writable volume stops its run if it cannot reach a
// leader, which counts as LeaderUnavailable.
func (st *stopper) lossKind(l *lanes.Lane) failure.Kind {
	disconnected := l.AwaitsReconnect() || !l.Connected() && st.liveness.InOutage()
	if disconnected && st.lanes.Lease(l) > 0 && st.reclaims.TakenNode(gang.Placement{{Node: l.Node()}}) == "" {
		return failure.LeaderUnavailable
	}
	return failure.NodeLost
}

func (st *stopper) describeLoss(l *lanes.Lane, why string) string {
	return fmt.Sprintf("member %d on %s was lost: %s", l.Member(), st.nodes.Name(l.Node()), why)
}

// failNotReady fails the attempt in a lane that will not become ready. The gang then avoids the node.
func (st *stopper) failNotReady(l *lanes.Lane, why string) {
	st.failLane(l, failure.NotReady, fmt.Sprintf("member %d was not ready: %s", l.Member(), why))
}

// failLost ends the attempt of a busy lane that is gone.
func (st *stopper) failLost(l *lanes.Lane, why string) {
	g := st.gangs.ActiveOfRun(l.Run())
	if g == nil || l.Stage() >= lanes.Done {
		return
	}
	why = st.describeLoss(l, why)
	if l.JobUnlisted() {
		st.endedByNomad(l, why+"; its Nomad job is gone")
		return
	}
	if !st.nodes.HasTerminationNotice(l.UUIDs()) {
		st.Fail(g, st.lossKind(l), why, l)
		return
	}
	// The node was reclaimed before the gang could save. That counts as a preemption, without backoff.
	st.gangs.RecordAttempt(g, step.Clip(why), l)
	st.gangs.RecordPreemption(g, scheduler.Stop{Cause: scheduler.Spot}, scheduler.Hard)
	st.stats.RecordPreemption(g, scheduler.Spot)
	st.stop(g, gang.Preempting, "", why, l)
}

// blameLoss attributes a failed attempt to a lane that vanished without a report. An ordinary program cannot
// report a lost peer, so its other ranks just exit with an error, often before the loss is known.
func (st *stopper) blameLoss(l *lanes.Lane, why string) {
	g := st.gangs.OfRun(l.Run())
	if g == nil || !g.IsOrdinaryProgram() || !g.ProgramFailed() || !g.HasUnfinishedMemberOn(l) || l.State() == gang.LaneClosed {
		return
	}
	st.gangs.CorrectCause(g, l, failure.NodeLost, st.describeLoss(l, why)+"; "+g.Why())
	st.gangs.AvoidNode(g, l.Node())
}

// endedByNomad requeues the gang of a lane that Nomad or an operator stopped. That spends no retry,
// even if a peer reported the loss first. Stops that gangd itself requested are ignored.
func (st *stopper) endedByNomad(l *lanes.Lane, why string) {
	if !st.nodes.ShutdownBy(l.UUIDs()).IsZero() { // to the keeper, a host shutdown looks like a stop by Nomad
		why = fmt.Sprintf("member %d on %s was stopped because the node is shutting down", l.Member(), st.nodes.Name(l.Node()))
	}
	g := st.gangs.OfRun(l.Run())
	switch {
	case g == nil || l.Stage() >= lanes.Done:
	case st.gangs.ActiveOfRun(l.Run()) != nil && l.State() != gang.LaneClosing:
		st.stop(g, gang.Preempting, "", why, l)
	case g.CauseGuessed() && l.PurgeState() == lanes.PurgeNone:
		st.gangs.CorrectAndRefund(g, l, "", why)
	}
}

// handleTemplateRejected handles a node that rejected a lane's template. The first rejection is tolerated, because one
// node may have a different plugin version, or lack a value or program that the template names. A second rejection
// fails the gang, because each further attempt could preempt other gangs. The second rejection may come from the same
// node in a later attempt, because the gang returns to that node only if no other is available.
func (st *stopper) handleTemplateRejected(l *lanes.Lane, problem, why string) {
	g := st.gangs.OfRun(l.Run())
	if g == nil {
		return
	}
	firstNode, repeated := st.gangs.RecordTemplateRejection(g, l.Node())
	if !repeated || st.gangs.ActiveOfRun(l.Run()) == nil {
		return
	}
	rejecters := "two nodes"
	if firstNode == l.Node() {
		rejecters = fmt.Sprintf("in two attempts, node %s", st.nodes.Name(l.Node()))
	}
	st.Fail(g, failure.TemplateBroken, fmt.Sprintf("template %s: %s %s: %s", g.Template(), rejecters, problem, why), l)
}

// handleCheckpointRejected ends an attempt whose runner rejected its checkpoint, without spending a retry.
func (st *stopper) handleCheckpointRejected(g *gangs.Gang, l *lanes.Lane, why string) {
	kind, why := st.checkpoints.HandleRejection(g, l.Node(), why)
	if g.CauseGuessed() { // a peer's error has already ended the attempt
		st.gangs.CorrectAndRefund(g, l, kind, why)
		return
	}
	st.stop(g, gang.Preempting, "", why, l)
}

// handleProbeFinished settles a gang that was waiting for a network probe. If an isolated node caused the gang's failure,
// isolationReason describes that, and the failure spends no retry. Otherwise isolationReason is empty.
func (st *stopper) handleProbeFinished(g *gangs.Gang, isolationReason string) {
	if isolationReason != "" {
		st.gangs.CorrectAndRefund(g, nil, failure.NodeUnreachable, isolationReason)
	}
	st.settle(g)
}

// isolate quarantines the GPUs of a lane whose processes cannot be killed.
func (st *stopper) isolate(uuids []string, quarantine gang.Quarantine) {
	st.health.Quarantine(uuids, quarantine)
	st.evacuate(uuids, quarantine)
}

// evacuate stops the other gangs that were placed on newly quarantined GPUs, because their results may also be wrong.
func (st *stopper) evacuate(uuids []string, quarantine gang.Quarantine) {
	for _, uuid := range uuids {
		l := st.lanes.Holder(uuid)
		if l == nil || l.ID() == quarantine.Lane || l.Run() == (msg.Run{Gang: quarantine.Gang, Attempt: quarantine.Attempt}) {
			continue
		}
		g := st.gangs.ActiveOfRun(l.Run())
		if g == nil {
			continue // an idle lane closes on the next tick
		}
		if quarantine.Lane == "" && g.State() == gang.Running {
			st.gangs.DiscardResults(g, 1)
		}
		cause := gang.WithoutQuotes(quarantine.Why) // the reason may quote another tenant's runner
		st.Fail(g, failure.WrongResult, fmt.Sprintf("GPU %v of member %d on %s was quarantined: %s", l.GPUIndexes([]string{uuid}), l.Member(), st.nodes.Name(l.Node()), cause), l)
	}
}
