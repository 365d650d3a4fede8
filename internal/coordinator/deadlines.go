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
	c.probes.CheckNodes(c.stopper.probeFinished)
	c.disks.Expire()
	c.queue.ExpireAvoidance()
	c.queue.EndBackoffs()
	c.queue.ExpireWriters()
	c.checks.Run(c.launcher.startCheck, c.stopper.endQueued)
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
	c.deadlines()
	c.stats.Sample()
	c.blockedJobs.Yield(c.stopper.closeIdle)
	c.templateNodes.Prune(c.templates.Names(), c.gangs.OwnSets())
	c.namedNodes.Prune(c.gangs.StateOf)
	c.maintenance.Expire()
	c.caches.Stage(func(id gang.ID, why string) { c.stopper.endQueued(c.gangs.Get(id), gang.Failed, why) })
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

// laneDeadlines applies a lane's deadlines. nextLaneCheck must cover each of them.
func (c *Core) laneDeadlines(l *lanes.Lane) {
	switch {
	case l.State() == gang.LaneLost:
		c.stopper.lostDeadlines(l)
	case l.State() == gang.LaneClosed:
		c.stopper.release(l)
	case c.liveness.Overdue(l):
		c.silentTooLong(l)
	case !l.PausedAt().IsZero() && c.gangs.Active(l.Run()) != nil:
		c.resumeLane(l)
	case l.State() == gang.LaneOpening && l.WaitsForNomad() && c.step.Now().Sub(l.BlockedSince()) > blockedAfter:
		c.launcher.notPlaced(l)
	case c.lanes.TakeVariableTimeout(l):
		c.launcher.variableUnreadable(l)
	case (l.State() == gang.LaneClosing || l.Yielding()) && l.Connected() && l.CloseOverdue(c.step.Now()):
		c.stopper.abandon(l)
	case l.State() == gang.LaneIdle && l.Gang() == "" && c.step.Deciding(): // before the leader is deciding, the node may not have reported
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

func (c *Core) silentTooLong(l *lanes.Lane) {
	if c.applyKnownEnd(l) {
		return
	}
	why := c.liveness.DescribeSilence(l)
	if g := c.gangs.Active(l.Run()); g != nil && l.Allocation() == "" {
		c.stopper.Fail(g, failure.NodeExcluded, fmt.Sprintf("member %d could not start on %s: %s", l.Member(), c.nodes.Name(l.Node()), why), l)
		return
	}
	c.stopper.loseLane(l, why)
}

// gangDeadlines applies an active gang's deadlines. nextGangCheck must cover each of them.
func (c *Core) gangDeadlines(g *gangs.Gang) {
	c.stopper.stopForShutdown(g)
	if c.gangs.Active(g.Run()) == nil {
		return
	}
	c.gangs.RecordRunning(g)
	switch {
	case c.storeDeadline(g):
	case g.Paced():
		c.gangs.AwaitMembers(g, c.cfg.readyTimeout(g)+maxSleep) // its timer may be up to maxSleep away when its lanes are dispatched
	case g.State() == gang.Launching && c.liveness.SuspectMember(g) != nil:
		c.gangs.AwaitMembers(g, c.cfg.readyTimeout(g))
	case g.State() == gang.Launching && c.step.Now().After(g.ReadyBy()):
		c.launcher.notReady(g)
	case g.PastMaxRun(c.step.Now()) && c.liveness.Observed(g) && !c.checkpoints.SaveAtMaxRun(g):
		c.checkpoints.FailAtMaxRun(g)
	case g.State() == gang.Running:
		c.checkpoints.AdvanceRequestedStop(g)
		if g.State() == gang.Running {
			c.checkpoints.Deadlines(g)
		}
		if g.State() == gang.Running {
			c.watchdog.checkHang(g)
		}
		if g.State() == gang.Running {
			c.watchdog.unresponsiveDeadline(g)
		}
	}
}

// storeDeadline limits a wait for the blob store. It reports whether the gang's other
// deadlines are suspended.
func (c *Core) storeDeadline(g *gangs.Gang) bool {
	if why, _ := c.checkpoints.Awaited(g); why != "" {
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

// autoscale runs a planning round if one is due.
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
	c.conclude() // a gang that can start now is not demand for more nodes
	c.step.Cut() // write the pools' records in a separate transaction
	c.pools.PlanRound()
	c.step.Cut()
}
