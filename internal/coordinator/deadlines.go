package coordinator

import (
	"cmp"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// defaultOutageTimeout applies if Config.BlobOutageTimeout is zero.
	defaultOutageTimeout = time.Hour
	// downloadOutageTimeout limits the wait for the blob store before a run. It is shorter than defaultOutageTimeout,
	// because a gang that has not run loses nothing by returning to the queue.
	downloadOutageTimeout = 5 * time.Minute
)

// tick runs the periodic work of all components.
func (c *Core) tick() {
	c.lanes.ExpireDeleted()
	c.endFailoverGrace()
	c.nodes.SweepHosts()
	c.probes.CheckNodes(c.stopper.handleProbeFinished)
	c.disks.Expire()
	c.queue.ExpireAvoidance()
	c.queue.EndBackoffs()
	c.queue.ExpireWriters()
	c.checks.Run(c.launcher.launchRequiredCheck, c.stopper.endQueued)
	c.templates.ProbeDue()
	c.results.RetryDue()
	c.drains.holdNodes()
	c.checkpoints.CommitUploads()
	c.checkpoints.RetryListings()
	c.checkpoints.RetryDeletions()
	c.retention.ArchiveOld()
	c.retention.Expire()
	c.health.Tick()
	c.strays.Tick()
	c.nodes.ExpireFaults()
	c.nodes.ExpireWithheld()
	c.warmups.reconcile(c.stopper.endQueued)
	c.maintenance.WakeLanes()
	c.applyDueDeadlines()
	c.stats.Sample()
	c.blockedJobs.YieldIdleLanes(c.stopper.closeIdle)
	c.templateNodes.Prune(c.templates.Names(), c.gangs.OwnSets())
	c.namedNodes.Prune(c.gangs.StateOf)
	c.maintenance.Expire()
	c.caches.StageDownloads(func(id gang.ID, why string) { c.stopper.endQueued(c.gangs.Get(id), gang.Failed, why) })
	c.tokens.Expire(c.step.Now())
	c.admission.rates.expire(c.step.Now())
	c.budgets.enforce()
	c.engine.SendDeferred()
	c.engine.AdvanceClock()
	for _, g := range c.reclaims.Review() {
		c.step.Reserve()
		c.stopper.settle(g)
	}
	c.autoscale()
}

// applyLaneDeadlines acts on each of a lane's deadlines that has passed. A deadline that is added here must also be
// added to nextLaneCheck.
func (c *Core) applyLaneDeadlines(l *lanes.Lane) {
	switch {
	case l.State() == gang.LaneLost:
		c.stopper.applyLostLaneDeadlines(l)
	case l.State() == gang.LaneClosed:
		c.stopper.release(l)
	case c.liveness.Overdue(l):
		c.handleSilentLane(l)
	case !l.PausedAt().IsZero() && c.gangs.ActiveOfRun(l.Run()) != nil:
		c.resumeLane(l)
	case l.State() == gang.LaneOpening && l.WaitsForNomad() && c.step.Now().Sub(l.BlockedSince()) > blockedLaneTimeout:
		c.launcher.handleNotPlaced(l)
	case c.lanes.TakeVariableTimeout(l):
		c.launcher.variableUnreadable(l)
	case (l.State() == gang.LaneClosing || l.Yielding()) && l.Connected() && l.CloseOverdue(c.step.Now()):
		c.stopper.abandon(l)
	case l.State() == gang.LaneIdle && l.Gang() == "" && c.step.Deciding(): // until the leader starts to schedule, the lane's node may not have reported
		if why := c.warmups.closeReason(l); why != "" {
			c.stopper.closeIdle(l, why)
		}
	}
	c.lanes.ExpirePreloadHold(l)
	if l.SwitchOverdue(c.step.Now()) {
		c.stopper.closeIdle(l, "it did not finish switching to model "+l.Model()+" in time")
	}
	c.lanes.RetryPurge(l)
}

// handleSilentLane gives up on a lane that has been silent past its deadline, unless the reports that have already
// arrived show how the lane ended.
func (c *Core) handleSilentLane(l *lanes.Lane) {
	if c.applyKnownEnd(l) {
		return
	}
	why := c.liveness.DescribeSilence(l)
	if g := c.gangs.ActiveOfRun(l.Run()); g != nil && l.Allocation() == "" {
		c.stopper.Fail(g, failure.NodeExcluded, fmt.Sprintf("member %d could not start on %s: %s", l.Member(), c.nodes.Name(l.Node()), why), l)
		return
	}
	c.stopper.loseLane(l, why)
}

// applyGangDeadlines acts on each of an active gang's deadlines that has passed. A deadline that is added here must
// also be added to nextGangCheck.
func (c *Core) applyGangDeadlines(g *gangs.Gang) {
	c.stopper.stopForShutdown(g)
	if c.gangs.ActiveOfRun(g.Run()) == nil {
		return
	}
	c.gangs.RecordRunning(g)
	switch {
	case c.applyStoreDeadline(g):
	case g.AwaitsDispatch():
		c.gangs.RestartBarrierTimeout(g, c.cfg.readyTimeout(g)+maxTimerInterval) // once its lanes are dispatched, the gang's next check may be up to maxTimerInterval away
	case g.LaneInBatchQueue() != nil:
		c.launcher.awaitBatchQueue(g)
	case g.State() == gang.Launching && c.liveness.SuspectMember(g) != nil:
		c.gangs.RestartBarrierTimeout(g, c.cfg.readyTimeout(g))
	case g.State() == gang.Launching && c.step.Now().After(g.ReadyBy()):
		c.launcher.handleBarrierTimeout(g)
	case g.PastMaxRun(c.step.Now()) && c.liveness.HasCurrentReports(g) && !c.checkpoints.SaveAtMaxRun(g):
		c.checkpoints.FailAtMaxRun(g)
	case g.State() == gang.Running:
		c.checkpoints.AdvanceRequestedStop(g)
		if g.State() == gang.Running {
			c.checkpoints.EnforceDeadlines(g)
		}
		if g.State() == gang.Running {
			c.watchdog.checkHang(g)
		}
		if g.State() == gang.Running {
			c.watchdog.applyUnresponsiveDeadline(g)
		}
	}
}

// applyStoreDeadline fails a gang that has waited too long for the blob store. It reports whether the gang's other
// deadlines are suspended.
func (c *Core) applyStoreDeadline(g *gangs.Gang) bool {
	if why, _ := c.checkpoints.ResumeWaitReason(g); why != "" {
		if c.step.Now().Sub(time.UnixMilli(g.Times().Decided)) >= downloadOutageTimeout {
			c.stopper.Fail(g, failure.BlobUnavailable, fmt.Sprintf("gave up after %s: %s", downloadOutageTimeout, why), nil)
		}
		return true
	}
	l := g.WaitingForStore()
	if l == nil {
		return g.OnlyUploadsLeft() && !c.checkpoints.InGrace(g)
	}
	kind := failure.ResultLost
	limit := cmp.Or(c.cfg.BlobOutageTimeout, defaultOutageTimeout)
	setting := " (blob.outage_timeout)"
	if !l.StoreWait().Result {
		kind = failure.BlobUnavailable
		limit = min(limit, downloadOutageTimeout)
		setting = ""
	}
	if c.step.Now().Sub(l.StoreWait().Since) >= limit {
		c.stopper.Fail(g, kind, fmt.Sprintf("gave up after %s%s: %s", limit, setting, l.DescribeStoreWait(c.nodes.Name)), l)
		return true
	}
	return g.State() == gang.Launching || g.OnlyUploadsLeft() && !c.checkpoints.InGrace(g)
}

// autoscale runs a planning round of the autoscaler if one is due.
func (c *Core) autoscale() {
	if !c.pools.Due() {
		return
	}
	// Nomad lists a terminated machine as down for a day, so remove it now. If it returns, it is added again.
	for _, id := range c.nodes.IDs() {
		if c.pools.PoolOf(id) != nil && c.nodes.Observe(id).Down {
			c.removeNode(id)
		}
	}
	c.runEngine()     // start the gangs that fit first, so that they do not count as demand for more nodes
	c.step.EndBatch() // write the pools' records in a separate transaction
	c.pools.PlanRound()
	c.step.EndBatch()
}
