package coordinator

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/checks"
	"github.com/gangd/gangd/internal/coordinator/estimates"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/health"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/stats"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/strays"
	"github.com/gangd/gangd/internal/coordinator/templates"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// launcher starts attempts. It handles everything from the engine's start decision until all members have passed the
// start barrier.
type launcher struct {
	cfg         *Config
	step        *step.Step
	engine      *feed.Engine
	gangs       *gangs.Table
	queue       *gangs.Queue
	lanes       *lanes.Pool
	checkpoints *checkpoints.Manager
	templates   *templates.Registry
	nodes       *nodes.Registry
	stopper     *stopper
	demand      *demand
	health      *health.Judge
	probes      *checks.Probes
	strays      *strays.Tracker
	stats       *stats.Stats
	estimator   *estimates.Estimator
}

// launch starts an attempt: it records the placement, and opens the lanes in parallel.
func (ln *launcher) launch(d scheduler.Start) {
	g := ln.gangs.Get(d.ID)
	if g == nil || d.Attempt != g.Attempt()+1 {
		ln.step.ReportInternalError("launch gang %s, attempt %d: unexpected start decision", d.ID, d.Attempt)
		return
	}
	idle := ln.lanes.FindIdle(g, d.Placement)
	laneFor := func(member int, m gang.Member) *lanes.Lane {
		l := idle[member]
		if l == nil {
			m.Lane = ln.strays.Installation().LaneID(d.ID, ln.cfg.Fence, d.Attempt, member)
			l = ln.lanes.Create(g, member, m, ln.nodes.Name(m.Node))
			ln.lanes.OpenWhenFree(l, ln.stopper.closeIdle)
			return l
		}
		ln.lanes.Reuse(l, g, member)
		if l.SwitchingModel() {
			ln.orderSwitch(g, l, l.ModelRanking(d, member))
		}
		return l
	}
	launched := ln.queue.Launch(g, d, ln.cfg.Fence, laneFor)
	if !launched {
		return
	}
	if g.Spec().LoadTogether && !g.Lanes()[0].Reused() {
		ln.lanes.LoadTogether(g.Lanes())
	}
	for member, l := range g.Lanes() {
		if l.Reused() && l.ResetsBetweenGangs() {
			ln.step.AddAction(msg.AdmitLane{To: l.Keeper(), OpenedFor: new(g.MemberRun(l, member))})
		}
	}
	ln.gangs.RestartBarrierTimeout(g, ln.cfg.readyTimeout(g))
	ln.gangs.RecordTemplateVersion(g, ln.templates.Version(g.Template()))
	ln.checkpoints.ResetForAttempt(g)
	ln.stats.RecordLaunch(g)
	ln.probes.RecordLaunch(g)
	ln.startMembers(g)
}

// launchRequiredCheck launches a health-check gang that GPUs must pass before they enter service. The engine considers
// those GPUs unhealthy and would place nothing on them, so it is made to adopt the placement instead.
func (ln *launcher) launchRequiredCheck(g *gangs.Gang, place gang.Placement) {
	ln.queue.Dequeue(g)
	heldMembers := []int{0} // the check's only member holds its GPUs
	adopt := scheduler.Adopt{Gang: ln.demand.ForEngine(g), Placement: place, Held: heldMembers, Began: ln.step.Now()}
	if err := ln.engine.Send(adopt); err != nil {
		ln.step.ReportInternalError("place required check %s: %w", g.ID(), err)
		ln.stopper.endQueued(g, gang.Failed, err.Error())
		return
	}
	ln.launch(scheduler.Start{ID: g.ID(), Attempt: g.Attempt() + 1, Placement: place})
}

// admitForGang handles the admission request of a new or reconnecting keeper whose lane has a gang. It does not admit
// the keeper if the gang was stopped, if the gang must be requeued, or if the keeper is too old for the gang. Otherwise
// it admits the keeper, and continues the attempt from the state that the keeper reports.
func (ln *launcher) admitForGang(l *lanes.Lane, in msg.KeeperAdmit) {
	g := ln.gangs.ActiveOfRun(l.Run())
	if g == nil || l.State() == gang.LaneClosing {
		ln.stopper.endLane(l, "gang was stopped")
		return
	}
	if in.State == msg.KeeperIdle {
		if requeued := ln.requeueIfPartlyRun(g); requeued {
			return
		}
	}
	if in.State != msg.KeeperBusy && in.Run != g.Run() && ln.lanes.KeeperTooOldFor(l, g.ID()) {
		ln.rejectOutdatedKeeper(g, l)
		return
	}
	switch {
	case in.State == msg.KeeperNew || (in.State == msg.KeeperIdle && l.ResetsBetweenGangs()):
		// A lane that resets removes its processes and files after each gang, so its keeper must be admitted again for
		// the next gang. An idle keeper may have missed that admission.
		ln.admitToLoad(g, l)
	case in.State == msg.KeeperBusy:
		ln.step.AddAction(msg.AdmitLane{To: l.Keeper(), MaxRun: g.KeeperMaxRun()}) // the keeper may have missed an update of max_run
	default:
		ln.step.AddAction(msg.AdmitLane{To: l.Keeper()})
	}
	if l.Member() == 0 {
		ln.admitWaiting(g)
	}
	switch in.State {
	case msg.KeeperIdle:
		ln.lanes.HandleIdleReconnect(l)
		preparedForOtherRun := l.ResetsBetweenGangs() && in.Run.Gang != "" && in.Run != g.Run()
		if !preparedForOtherRun {
			ln.handleLaneReady(l)
		}
	case msg.KeeperBusy:
		ln.checkpoints.ResendSave(g, l)
	}
}

// admitToLoad lets a keeper start its runner, unless the keeper has to wait for member 0's keeper to connect.
func (ln *launcher) admitToLoad(g *gangs.Gang, l *lanes.Lane) {
	openedFor := g.MemberRun(l, l.Member())
	if !ln.lanes.TryFillRendezvous(l, &openedFor) {
		return
	}
	ln.lanes.BeginLoad(l, g.Spec())
	openedFor.ParkBytes = l.ParkBytes()
	ln.step.AddAction(msg.AdmitLane{To: l.Keeper(), OpenedFor: &openedFor})
}

// admitWaiting admits the keepers that connected before member 0's keeper.
func (ln *launcher) admitWaiting(g *gangs.Gang) {
	for _, l := range g.Lanes() {
		if l.AwaitsMemberZero() {
			ln.admitToLoad(g, l)
		}
	}
}

// handleLaneReady handles a lane whose ranks have all started.
func (ln *launcher) handleLaneReady(l *lanes.Lane) {
	g := ln.gangs.OfRun(l.Run())
	if g == nil || g.State() != gang.Launching {
		return
	}
	atBarrier := ln.lanes.MarkReady(l)
	if atBarrier {
		ln.startMembers(g)
	}
}

func allReached(g *gangs.Gang, stage lanes.Stage) bool {
	return !slices.ContainsFunc(g.Lanes(), func(l *lanes.Lane) bool { return l.Stage() < stage })
}

// startMembers implements the start barrier, and is called after every event that may advance it. Once all lanes are
// ready, it starts member 0. It starts the other members once member 0 has accepted its order, because that response
// has the port that they connect to. Each call repeats the orders that have not been accepted, which covers a keeper
// that has reconnected.
func (ln *launcher) startMembers(g *gangs.Gang) {
	if !allReached(g, lanes.Ready) {
		return
	}
	if ln.requeueIfPartlyRun(g) {
		return
	}
	if !ln.checkResumePoint(g) {
		return
	}
	ln.gangs.MarkMembersReady(g)
	if g.Spec().Warmup {
		ln.finishWarmup(g)
		return
	}
	if err := ln.gangs.CheckInputs(g); err != nil {
		ln.stopper.Fail(g, failure.Fatal, err.Error(), nil)
		return
	}
	if !ln.ensurePrefetched(g) {
		return
	}
	if g.Lanes()[0].Stage() < lanes.RunAccepted {
		ln.sendRunOrder(g, 0)
		return
	}
	for member, l := range g.Lanes() {
		if l.Stage() < lanes.RunAccepted {
			ln.sendRunOrder(g, member)
		}
	}
}

// sendRunOrder sends a member the order to run. If the member's lane is prefetching, the order only downloads the
// checkpoint and inputs.
func (ln *launcher) sendRunOrder(g *gangs.Gang, member int) {
	l := g.Lanes()[member]
	order := g.MemberRun(l, member)
	order.Params = g.Spec().Params
	order.Inputs = g.Spec().Inputs
	order.Source = g.Spec().Source
	order.Resume = g.ResumeCheckpoint()
	order.MaxRun = g.RunTimeLeft()
	order.Pipeline = ln.gangs.PipelineRun(g)
	order.Checkpoint = g.Spec().CheckpointOptions()
	order.KeepFinalCheckpoint = g.Spec().KeepsCheckpoints()
	order.CheckpointsArePartialOutput = g.Spec().Checkpoint == nil || g.Spec().NoProgramRetry
	order.HasCheckpointBlock = g.Spec().Checkpoint != nil
	order.MemberZeroWait = g.Spec().MemberZeroWait()
	order.StepReportInterval = g.Spec().StepReportInterval()
	order.FlushAfterClose = ln.queue.LostWriterWait(g) > 0
	for _, other := range g.Lanes() {
		for range other.GPUs() {
			order.Peers = append(order.Peers, other.Address())
		}
	}
	ln.lanes.Start(l, g.Lanes()[0], order)
}

// handleStartAccepted handles a keeper's acknowledgement of the start order.
func (ln *launcher) handleStartAccepted(l *lanes.Lane, in msg.KeeperAccepted) {
	g := ln.gangs.OfRun(in.Run)
	if g != nil && in.OrdinaryProgram {
		ln.checkpoints.MarkOrdinaryProgram(g)
		ln.lanes.SetKillGrace(l, in.KillGrace)
	}
	if g == nil || l.Stage() >= lanes.RunAccepted || g.State() != gang.Launching || l.Run() != in.Run {
		return
	}
	loadTime := ln.lanes.MarkAccepted(l, in)
	// With load_together, only the load time of the group's first lane is meaningful: the other lanes may report ready
	// before the shared model is loaded. Without load_together, Member is 0 for every lane.
	if l.LoadGroup().Member == 0 {
		ln.estimator.RecordLoadTime(g, loadTime)
	}
	if l.Member() == 0 {
		ln.startMembers(g)
	}
	if !allReached(g, lanes.RunAccepted) {
		return
	}
	if started := ln.gangs.Start(g); !started {
		return
	}
	if g.IsOrdinaryProgram() { // it reports no steps, so its start counts as its first step
		if first := ln.gangs.ClaimFirstStep(g); first {
			ln.stats.RecordFirstStep(g)
		}
	}
	ln.engine.Report(scheduler.Began{ID: g.ID(), Attempt: g.Attempt()}, "report gang start to scheduler")
	ln.checkpoints.ReportToEngine(g)
}

// finishWarmup ends a warm-up gang whose lanes are ready, without sending them a run.
func (ln *launcher) finishWarmup(g *gangs.Gang) {
	if !ln.gangs.Start(g) {
		return
	}
	for _, l := range g.Lanes() {
		ln.lanes.MarkSucceeded(l)
	}
	ln.stopper.finish(g)
}

// requeueIfPartlyRun requeues a launching gang if some of its lanes, but not all, report that they have already run
// this attempt. That can happen after Consul is restored from a snapshot. A lane that has already run the attempt
// only repeats its outcome, so the other lanes would wait for it forever. The result reports whether the gang was
// requeued.
func (ln *launcher) requeueIfPartlyRun(g *gangs.Gang) bool {
	alreadyRan := func(l *lanes.Lane) bool { return l.LastRun() == g.Run() }
	yetToRun := func(l *lanes.Lane) bool { return l.Connected() && l.Stage() < lanes.RunAccepted && !alreadyRan(l) }
	if g.State() != gang.Launching || !slices.ContainsFunc(g.Lanes(), alreadyRan) || !slices.ContainsFunc(g.Lanes(), yetToRun) {
		return false
	}
	ln.stopper.stop(g, gang.Preempting, "", "some members already completed this attempt before Consul was restored from a snapshot", nil)
	return true
}

// checkResumePoint reports whether the checkpoint to resume from is known, so that the members may start. It fails a
// gang that has resume_from and no usable checkpoint left.
func (ln *launcher) checkResumePoint(g *gangs.Gang) bool {
	if why, _ := ln.checkpoints.ResumeWaitReason(g); why != "" {
		return false
	}
	if g.ResumeFrom() != "" && g.NewestCheckpoint() == nil {
		ln.stopper.Fail(g, failure.Fatal, cmp.Or(g.CheckpointError(), "no usable checkpoint is left, and "+checkpoints.NoFreshStartReason), nil)
		return false
	}
	return true
}

// continueStart resumes the start barrier after a checkpoint lookup. g is nil if no attempt was waiting for the lookup.
func (ln *launcher) continueStart(g *gangs.Gang) {
	if g == nil {
		return
	}
	ln.gangs.ExtendBarrier(g, ln.step.Now().Add(ln.cfg.readyTimeout(g)))
	ln.startMembers(g)
}

// ensurePrefetched orders all members to download the checkpoint and inputs concurrently, so that no rank waits for a
// peer's download during its rendezvous. It reports whether the members can start.
func (ln *launcher) ensurePrefetched(g *gangs.Gang) bool {
	if g.ResumeCheckpoint() == nil && !g.Spec().HasInputsFromDependencies() {
		return true
	}
	for member, l := range g.Lanes() {
		if ln.lanes.BeginPrefetch(l, g.Run()) {
			ln.gangs.RestartBarrierTimeout(g, g.Spec().StallTimeout())
			ln.sendRunOrder(g, member)
		}
	}
	return !slices.ContainsFunc(g.Lanes(), (*lanes.Lane).Prefetching)
}

// handlePrefetched handles the result of a member's download of the checkpoint and inputs.
func (ln *launcher) handlePrefetched(l *lanes.Lane, in msg.KeeperPrefetched) {
	g := ln.gangs.ActiveOfRun(in.Run)
	if g == nil || l.Run() != in.Run || !l.Prefetching() {
		return
	}
	why := fmt.Sprintf("member %d on %s: %s", l.Member(), ln.nodes.Name(l.Node()), in.Err)
	switch {
	case in.Err == "":
		ln.lanes.EndPrefetch(l)
		ln.gangs.RestartBarrierTimeout(g, g.Spec().StallTimeout())
		if !slices.ContainsFunc(g.Lanes(), (*lanes.Lane).Prefetching) {
			ln.gangs.RestartBarrierTimeout(g, ln.cfg.readyTimeout(g))
			ln.startMembers(g)
		}
	case in.BadInput:
		ln.stopper.Fail(g, failure.Fatal, why, l)
	case (in.CheckpointDamaged || in.CheckpointUnusable) && g.ResumesLocally():
		ln.gangs.RequireUpload(g)
		ln.stopper.stop(g, gang.Preempting, "", "its last save is no longer whole on its nodes, so it waits for the upload", l)
	case in.CheckpointDamaged && g.ResumeCheckpoint() != nil:
		ln.probes.ScheduleStoreCheck(l.Node())
		reason := ln.checkpoints.HandleDamageReport(g, why)
		ln.stopper.Fail(g, failure.CheckpointUnreadable, reason, l)
	case in.CheckpointUnusable && g.ResumeCheckpoint() != nil:
		ln.stopper.handleCheckpointRejected(g, l, why)
	default:
		reason := ln.recordDownloadError(g, "failed: %s", why)
		ln.stopper.Fail(g, failure.NotReady, reason, l)
	}
}

// handlePrefetchStall ends an attempt whose downloads have stopped making progress. The gang avoids the stalled node only
// if another member has finished its download, which shows that the blob store works.
func (ln *launcher) handlePrefetchStall(g *gangs.Gang) {
	l := g.Lanes()[slices.IndexFunc(g.Lanes(), (*lanes.Lane).Prefetching)]
	if slices.ContainsFunc(g.Lanes(), func(l *lanes.Lane) bool { return l.PrefetchState() == lanes.PrefetchDone }) {
		ln.gangs.AvoidNode(g, l.Node())
	}
	reason := ln.recordDownloadError(g, "on %s made no progress for %s (stall_timeout)", ln.nodes.Name(l.Node()), g.Spec().StallTimeout())
	ln.stopper.Fail(g, failure.RanksStalled, reason, l)
}

// recordDownloadError returns the message for a download that failed before the run. If the attempt resumes from a
// checkpoint, it also records the message as the gang's checkpoint error.
func (ln *launcher) recordDownloadError(g *gangs.Gang, format string, args ...any) string {
	switch {
	case g.ResumeCheckpoint() == nil:
		return fmt.Sprintf("input download "+format, args...)
	case g.Spec().HasInputsFromDependencies():
		return ln.gangs.RecordCheckpointError(g, "input or checkpoint download "+format, args...)
	}
	return ln.gangs.RecordCheckpointError(g, "checkpoint download "+format, args...)
}
