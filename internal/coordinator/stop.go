package coordinator

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/autoscale"
	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/checks"
	"github.com/gangd/gangd/internal/coordinator/estimates"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/health"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/liveness"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/outcomes"
	"github.com/gangd/gangd/internal/coordinator/retention"
	"github.com/gangd/gangd/internal/coordinator/stats"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// stopper ends attempts and closes lanes. It is the lowest layer of the transitions that involve several components.
type stopper struct {
	step        *step.Step
	engine      *feed.Engine
	gangs       *gangs.Table
	queue       *gangs.Queue
	lanes       *lanes.Pool
	checkpoints *checkpoints.Manager
	results     *gangs.Publisher
	nodes       *nodes.Registry
	health      *health.Judge
	liveness    *liveness.Monitor
	probes      *checks.Probes
	disks       *checks.Disks
	stats       *stats.Stats
	pools       *autoscale.Autoscaler
	estimator   *estimates.Estimator
	retention   *retention.Archiver
	reclaims    *autoscale.Reclaims
	warmups     *warmupAdapter
	outcomes    *outcomes.Counter
}

// stop ends a gang's current attempt, and moves the gang to the state next. From Preempting and Recovering, the gang
// later returns to the queue. From Stopping, it ends in the state target. culprit is the lane that caused the stop,
// or nil.
func (st *stopper) stop(g *gangs.Gang, next, target gang.State, why string, culprit *lanes.Lane) {
	st.gangs.DeductPause(g, culprit != nil)
	if g.PendingStop().Action == gang.StopCancel && next != gang.Stopping {
		next = gang.Stopping
		target = gang.Cancelled
	}
	if g.SpecLost() && (next == gang.Preempting || next == gang.Recovering) {
		next = gang.Stopping
		target = gang.Failed
		why += "; cannot retry because the specification is missing from Consul"
	}
	if !st.gangs.Stop(g, next, target, why, culprit) {
		return
	}
	st.checkpoints.HandleAttemptStopped(g)
	for _, l := range g.Lanes() {
		st.vacate(g, l, why)
	}
	st.settle(g)
}

// Preempt executes a stop decision, and requeues the gang.
func (st *stopper) Preempt(g *gangs.Gang, d scheduler.Stop, mode scheduler.Mode) {
	if mode == scheduler.Hard && !st.keepsLanes(g, d) {
		st.gangs.KillOnStop(g)
	}
	requeues := g.PendingStop().Action != gang.StopCancel
	if requeues {
		st.warnOfLoss(g, d, mode)
	}
	st.stop(g, gang.Preempting, "", st.describeStop(g, d), nil)
	recorded := st.gangs.RecordPreemption(g, d, mode)
	if recorded && requeues {
		st.stats.RecordPreemption(g, d.Cause)
	}
}

// keepsLanes reports whether a stopped gang's lanes are worth keeping. The keeper still kills ranks that do not yield.
func (st *stopper) keepsLanes(g *gangs.Gang, d scheduler.Stop) bool {
	switch preemptor := st.gangs.Get(d.For); {
	case d.Cause != scheduler.Preempted && d.Cause != scheduler.Resized && d.Cause != scheduler.Moved:
		return false
	case !g.IsOrdinaryProgram():
		return true // the engine assumes that the gang's weights stay loaded
	case preemptor != nil && preemptor.Spec().LaneKey() != g.Spec().LaneKey():
		return false // the preemptor would wait for the lanes to reset, and then close them
	}
	return g.Spec().Profile != ""
}

func (st *stopper) describeStop(g *gangs.Gang, d scheduler.Stop) string {
	why := "preempted"
	preemptor := st.gangs.Get(d.For)
	switch d.Cause {
	case scheduler.Preempted:
		if d.Trial {
			why = fmt.Sprintf("preempted after a trial run of %.0f minutes ahead of a waiting gang, because it has no estimate", scheduler.TrialRun.Minutes())
		} else if d.OnLoan {
			why = "preempted because it started ahead of a waiting gang, and its time is up"
		} else if d.ByWindow {
			why = "preempted because its nodes are reserved for other tenants"
		} else if preemptor != nil && preemptor.Tier() == g.Tier() && preemptor.Tenant() != g.Tenant() {
			why = "preempted for another tenant's share"
		}
	case scheduler.Moved:
		why = "moved"
		if d.For == "" {
			why = "moved to faster GPUs"
		}
	case scheduler.Resized:
		why = fmt.Sprintf("stopped to resize to %d GPUs", d.To)
	case scheduler.Drained:
		why = "stopped by a node drain"
	case scheduler.Maintained:
		why = "stopped by a maintenance window"
	case scheduler.Reserved:
		why = "stopped because its nodes are reserved for other tenants"
		if d.Mode == scheduler.Hard {
			why += fmt.Sprintf(", and without an estimate or checkpoints it may use them for only %.0f minutes", scheduler.TrialRun.Minutes())
		}
	case scheduler.Spot:
		why = "stopped by a spot termination notice"
	case checkpoints.CauseShutdown:
		why = "stopped because a node is shutting down"
	case checkpoints.CauseRequested:
		why = "paused"
		if g.PendingStop().Action == gang.StopCancel {
			why = "cancelled"
		}
	case causeBudget:
		why = "stopped because a budget is used up"
	case checkpoints.CauseSignalExit, checkpoints.CauseStraggler:
		why = st.checkpoints.StopReason(g)
	}
	if preemptor != nil {
		// Tenants read this text, so it omits the preemptor's ID. The ID is in Attempt.For, where it can be redacted.
		why += fmt.Sprintf(", to free GPUs for another gang (tier %s, %d GPUs)", preemptor.Tier(), preemptor.GPUs())
	}
	return why
}

// vacate removes a stopping gang from one of its lanes, and keeps the lane open if possible.
func (st *stopper) vacate(g *gangs.Gang, l *lanes.Lane, why string) {
	switch {
	case l.Run() != g.Run(): // the gang has already left the lane
	case l.SwitchingModel() && l.Order() == lanes.OrderNone:
		st.handleLaneVacated(l) // the lane is running nothing, and finishes its switch for the next gang
	case g.MustKillRanks() || l.Stage() < lanes.Ready || l.WaitsForStore() && !l.Prefetching() || !st.lanes.Reusable(l):
		st.endLane(l, why)
	case l.Stage() == lanes.Done || l.Order() == lanes.OrderNone:
		st.handleLaneVacated(l)
	default:
		st.lanes.BeginYield(l, why)
		st.step.AddAction(st.gangs.YieldOrder(l))
	}
}

// handleLaneVacated makes a lane idle once its ranks have ended the run. The gang is requeued in the same step, so it is
// back at its old queue position when the GPUs are reassigned, and may get its lanes back.
func (st *stopper) handleLaneVacated(l *lanes.Lane) {
	switch {
	case l.Gang() == "":
	case st.lanes.Vacate(l):
		st.lanes.Detach(l, st.settleRun)
	default:
		st.endLane(l, "gang released the lane")
	}
}

// shortenTeardown handles the cancellation of a gang that is already waiting for its ranks to stop, because a runner
// refused the gang's request. The ranks then get only the shorter time limit of a cancellation.
func (st *stopper) shortenTeardown(g *gangs.Gang) {
	if !st.gangs.ShortenTeardown(g) {
		return
	}
	for _, l := range g.Lanes() {
		if l.Yielding() {
			st.vacate(g, l, l.YieldReason())
		}
	}
}

// finish publishes the result and frees the lanes, once every member has succeeded.
func (st *stopper) finish(g *gangs.Gang) {
	if slices.ContainsFunc(g.Lanes(), g.HasUnfinishedMemberOn) {
		return
	}
	if !st.gangs.Finish(g) {
		return
	}
	if !g.StoreOutage() && st.estimator.RecordRunTime(g) { // an outage would distort the learned run time
		st.queue.Reestimate(g.Spec(), st.checkpoints.Preemptors())
	}
	st.results.Publish(g)
	st.engine.ReportEnding(g.Run())
	for _, l := range g.Lanes() {
		switch {
		case l.Run() != g.Run(): // its member finished early
		case st.lanes.Reusable(l):
			st.handleLaneVacated(l)
		default:
			st.endLane(l, "gang finished")
		}
	}
}

func (st *stopper) cancel(g *gangs.Gang) error {
	switch {
	case g.State() == gang.Stopping && g.TargetState() == gang.Cancelled, g.State() == gang.Cancelled:
	case g.State().Terminal():
		return fmt.Errorf("cancel gang %s: state is %s: %w", g.ID(), g.State(), gang.ErrTerminal)
	case !g.State().Placed():
		st.endQueued(g, gang.Cancelled, "cancelled while queued")
	case g.State() == gang.Stopping:
		st.shortenTeardown(g) // it is already failing
	case g.State() == gang.Finishing && !st.results.AwaitsResult(g):
		return fmt.Errorf("cancel gang %s: its work is done, and its result is being stored: %w", g.ID(), gang.ErrTerminal)
	case g.State() == gang.Finishing:
		st.results.Abandon(g)
		fallthrough
	default:
		st.stop(g, gang.Stopping, gang.Cancelled, "cancelled", nil)
	}
	return nil
}

// settleRun calls settle for the gang of a run, if the run is the gang's current attempt.
func (st *stopper) settleRun(r msg.Run) {
	if g := st.gangs.OfRun(r); g != nil {
		st.settle(g)
	}
}

// settle moves a stopping or finishing gang to its next state: it requeues, fails or completes the gang. It does
// nothing until all of the gang's lanes are closed, detached or abandoned.
func (st *stopper) settle(g *gangs.Gang) {
	for _, l := range g.Lanes() {
		if l.Run() == g.Run() && l.State() != gang.LaneClosed && !l.Abandoned() {
			return
		}
	}
	if g.SucceededDespiteStop() && st.gangs.Finish(g) {
		st.results.Publish(g)
	}
	switch g.State() {
	case gang.Recovering:
		st.gangs.BlameHang(g)
		st.blameDisk(g)
		final := g.FailsWithoutRetry()
		switch {
		case st.probes.DelaysRecovery(g):
		case g.Failures() <= g.Spec().InfraRetries && !final:
			st.requeue(g)
		case st.reclaims.MayRefund(g):
		case final, g.Spec().Video != "" && g.Spec().InfraRetries == 0: // on a rollout's candidate, a second gang is the retry
			st.end(g, gang.Failed, g.Why())
		default:
			st.end(g, gang.Failed, g.Why()+fmt.Sprintf("; retries exhausted after attempt %d (infra_retries = %d)", g.Attempt(), g.Spec().InfraRetries))
		}
	case gang.Preempting:
		st.requeue(g)
	case gang.Stopping:
		st.end(g, g.TargetState(), g.Why())
	case gang.Finishing:
		if g.Publication().Done {
			st.end(g, gang.Succeeded, "")
		}
	}
}

// end moves a gang that holds no GPUs to a terminal state.
func (st *stopper) end(g *gangs.Gang, outcome gang.State, why string) {
	if g.State().Placed() {
		st.probes.RecordAttemptOutcome(g)
		if outcome == gang.Failed {
			st.stats.RecordLosses(g)
		}
	}
	if st.gangs.End(g, outcome, why) {
		st.checkpoints.HandleGangEnd(g)
		st.gangs.WithdrawStop(g)
		st.queue.WaiveWriters(g)
		st.stats.RecordEnd(g)
		st.outcomes.Count(endingOf(g))
		st.retention.Add(g)
		st.warmups.handleGangEnd(g)
	}
}

func (st *stopper) endQueued(g *gangs.Gang, outcome gang.State, why string) {
	st.queue.Dequeue(g)
	st.end(g, outcome, step.Clip(why))
}

// requeue returns a gang to its old position in the queue.
func (st *stopper) requeue(g *gangs.Gang) {
	st.stats.RecordLosses(g)
	st.probes.RecordAttemptOutcome(g)
	st.checkpoints.HandleRequeue(g)
	st.queue.Requeue(g)
}
