package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/autoscale"
	"github.com/gangd/gangd/internal/coordinator/blockedjobs"
	"github.com/gangd/gangd/internal/coordinator/caches"
	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/checks"
	"github.com/gangd/gangd/internal/coordinator/estimates"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/health"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/liveness"
	"github.com/gangd/gangd/internal/coordinator/maintenance"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/nodesets"
	"github.com/gangd/gangd/internal/coordinator/outcomes"
	"github.com/gangd/gangd/internal/coordinator/retention"
	"github.com/gangd/gangd/internal/coordinator/stats"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/strays"
	"github.com/gangd/gangd/internal/coordinator/templates"
	"github.com/gangd/gangd/internal/coordinator/tokenstore"
	"github.com/gangd/gangd/internal/coordinator/userids"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Core is the leader's state machine for one term. Its components own the state, and its methods are the transitions
// that involve several components. The state changes only within Step.
type Core struct {
	cfg           *Config
	step          *step.Step
	engine        *feed.Engine
	gangs         *gangs.Table
	queue         *gangs.Queue
	lanes         *lanes.Pool
	checkpoints   *checkpoints.Manager
	results       *gangs.Publisher
	templates     *templates.Registry
	nodes         *nodes.Registry
	ledger        *ledger.Ledger
	health        *health.Judge
	tokens        *tokenstore.Store
	userIDs       *userids.Table
	gate          *health.Gate
	stopper       *stopper
	launcher      *launcher
	watchdog      *watchdog
	admission     *admitter
	liveness      *liveness.Monitor
	demand        *demand
	reader        *view.Reader
	caches        *caches.Caches
	probes        *checks.Probes
	disks         *checks.Disks
	checks        *checks.Required
	strays        *strays.Tracker
	budgets       *budgets
	stats         *stats.Stats
	pools         *autoscale.Autoscaler
	estimator     *estimates.Estimator
	templateNodes *nodesets.Constrained
	namedNodes    *nodesets.Named
	retention     *retention.Archiver
	reclaims      *autoscale.Reclaims
	maintenance   *maintenance.Schedule
	blockedJobs   *blockedjobs.Tracker
	warmups       *warmupAdapter
	forecasts     *view.Forecasts
	drains        *drainGuard
	outcomes      *outcomes.Counter

	// restoredAt is when this term loaded its records from Consul.
	restoredAt time.Time
	// epochRaised is set once this leader has raised the epoch, which ends its term.
	epochRaised bool
	// replies are the pending replies, which are sent after the engine has made this step's decisions.
	replies []pendingReply
}

// Engine returns the rules and a state snapshot of the scheduling engine. Call it only between two steps.
func (c *Core) Engine() (scheduler.Config, scheduler.Snapshot) {
	return c.cfg.Rules, c.engine.Snapshot()
}

// Cluster returns the engine's model of the nodes. Use it only between two steps.
func (c *Core) Cluster() *cluster.Cluster { return c.engine.Cluster() }

// Step applies the inputs in order. The engine then decides once for all of them,
// because each decision considers the whole cluster.
func (c *Core) Step(now time.Time, inputs ...msg.Input) msg.Effects {
	return c.step.Run(now, func() {
		for _, in := range inputs {
			c.step.Reserve()
			c.dispatch(in)
		}
		c.beginDeciding()
		c.queue.AdvancePipelines(c.stopper.endQueued)
		c.runEngine()
		c.lanes.Dispatch(c.cfg.MaxOpening)
		c.sendReplies()
	})
}

// dispatch routes an input to its handler.
func (c *Core) dispatch(in msg.Input) {
	switch in := in.(type) {
	case msg.Restored:
		c.restore(in)
	case msg.SubmitRequest:
		c.submit(in)
	case msg.CancelRequest:
		c.cancel(in)
	case msg.ArrayRequest:
		c.step.Reply(in.Reply, c.changeArray(in))
	case msg.StopRequest:
		c.saveAndStop(in)
	case msg.HoldRequest:
		c.hold(in)
	case msg.UpdateRequest:
		c.step.Reply(in.Reply, c.admission.update(in))
	case msg.RedactRequest:
		c.step.Reply(in.Reply, c.redact(in.ID))
	case msg.Subscribers:
		c.gangs.SetSubscribers(in.Tenants)
	case msg.EndingsAnnounced:
		c.gangs.MarkAnnounced(in.IDs)
	case msg.ReorderRequest:
		c.reorder(in)
	case msg.WindowRequest:
		c.step.Reply(in.Reply, c.maintenance.Plan(in.Window))
	case msg.WindowGoneRequest:
		c.step.Reply(in.Reply, c.maintenance.Cancel(in.Name))
	case msg.QuarantineRequest:
		c.step.Reply(in.Reply, c.startQuarantine(in))
	case msg.EndQuarantineRequest:
		c.step.Reply(in.Reply, c.endQuarantine(in))
	case msg.HealthCheckFailed:
		c.health.ConfirmQuarantine(in.UUID, in.Since)
		c.step.Reply(in.Reply, nil)
	case msg.CheckRefused:
		c.checks.RecordRefusal(in)
	case msg.TokenRequest:
		c.step.Reply(in.Reply, c.tokens.Create(in.Record, c.step.Now()))
	case msg.TokenGoneRequest:
		c.step.Reply(in.Reply, c.tokens.Revoke(in.ID))
	case msg.NodesListed:
		c.listNodes(in.Nodes)
	case msg.NodeChanged:
		c.changeNode(in.Node)
	case msg.NodeRemoved:
		c.removeNode(in.ID)
	case msg.Inventory:
		c.lanes.ObserveUnresponsive(in.GPUs)
		for _, gpu := range c.nodes.SetInventory(in.GPUs) {
			c.handleGPUFailure(gpu)
			c.checks.Require(check.OnFault, []string{gpu.UUID})
		}
	case msg.DriverUp:
		c.handleDriverUp(in)
	case msg.DriverDown:
		c.caches.Disconnect(in.UUIDs)
		c.nodes.HandleDriverDown(in.UUIDs)
		c.probes.HandleDriverDown(in.UUIDs)
		c.disks.SetHost(in.UUIDs, msg.DiskPressure{}, nil)
	case msg.NodeChecked:
		c.probes.RecordCheckResult(in)
	case msg.HostSilent:
		c.nodes.MarkSilent(in.UUIDs)
		c.wakeHolders(in.UUIDs...)
	case msg.HostHeard:
		c.nodes.MarkResponsive(in.UUIDs)
	case msg.LaneJobsListed:
		c.listLaneJobs(in.Jobs, c.step.Now().Add(-in.Age))
		c.pools.MarkNomadListed()
	case msg.LaneJobChanged:
		c.handleLaneJobChanged(in.Job)
	case msg.LaneJobRemoved:
		if l := c.lanes.Get(in.Lane); l != nil && l.PurgeState() == lanes.PurgeNone {
			c.handleLaneJobGone(l)
		}
		c.strays.HandleJobStopped(in.Lane)
	case msg.LaneBlocked:
		if l := c.lanes.Get(in.Lane); l != nil && c.lanes.MarkBlocked(l, in) && c.launcher.takenPort(l) == "" {
			c.closeIdleOnNode(l)
		}
	case msg.LanesQueued:
		c.lanes.ObserveBatchQueue(in)
	case msg.TemplatePlacement:
		c.templateNodes.Update(in)
	case msg.JobsBlocked:
		c.blockedJobs.Set(in.Groups)
	case msg.LaneOpened:
		c.handleLaneOpened(in)
	case msg.LanePurged:
		c.handleLanePurged(in)
	case msg.GPUsSampled:
		c.watchdog.recordSamples(in)
	case msg.CacheReported:
		if c.caches.Observe(in) {
			c.lanes.FreeCache(in.UUIDs, c.stopper.closeIdle)
		}
	case msg.PrefetchRequest:
		c.caches.PrefetchWeights(in)
	case msg.TemplateSeen:
		c.templates.RecordVersion(in)
	case msg.TemplateProbed:
		if c.templates.HandleProbeResult(in) {
			c.queue.ApplyTemplateHold(in.Name)
		}
	case msg.Published:
		c.handlePublishResult(in)
	case msg.LocalCommitted:
		c.checkpoints.HandleLocalCommitResult(in, func(g *gangs.Gang) time.Duration { return c.lanes.LostAfter(g) })
	case msg.SavedFound:
		c.launcher.continueStart(c.checkpoints.HandleListResult(in))
	case msg.SavedVerified:
		c.launcher.continueStart(c.checkpoints.HandleVerifyResult(in))
	case msg.SavedDropped:
		c.checkpoints.HandleDeletionResult(in)
	case msg.GangArchived:
		c.retention.HandleArchiveResult(in)
	case msg.ArchiveRequest:
		c.step.Reply(in.Reply, c.retention.ArchiveNow(in.ID))
	case msg.Reconfigure:
		c.reconfigure(in)
	case msg.Forecasted:
		c.forecasts.Deliver(in)
		for _, id := range in.Moved {
			c.step.Notify(id)
		}
	case msg.ModelsDeclared:
		c.outcomes.Declare(in.Models)
		c.warmups.planner.Declare(in.Declaration)
		c.step.Reply(in.Reply, nil)
	case msg.WarmupsSubmitted:
		c.warmups.recordSubmission(in)
	case msg.Tick:
		c.tick()
	case msg.KeeperAdmit:
		c.admit(in)
	case msg.KeeperReport:
		c.observeKeeper(in)
	default:
		c.step.ReportInternalError("unknown input type %T", in)
	}
}

// runEngine has the scheduling engine decide, and executes its decisions. It repeats until no event is pending,
// because executing a decision can cause more events.
func (c *Core) runEngine() {
	c.checks.WithholdNew()
	for c.caches.Flush(); c.engine.HasUndecidedEvents(); c.caches.Flush() {
		c.strays.HoldGangs(c.queue.Delay)
		for _, d := range c.engine.Conclude() {
			c.step.Reserve()
			c.execute(d)
		}
	}
}

func (c *Core) execute(d scheduler.Decision) {
	switch d := d.(type) {
	case scheduler.Start:
		c.launcher.launch(d)
	case scheduler.Stop:
		switch g := c.gangs.ActiveOfRun(msg.Run{Gang: d.ID, Attempt: d.Attempt}); {
		case g == nil: // the attempt is already ending, which frees its GPUs
		case c.checkpoints.WorthSaving(g, d):
			c.checkpoints.SaveAndStop(g, d)
		default:
			c.stopper.Preempt(g, d, scheduler.Hard)
		}
	case scheduler.Preload:
		c.lanes.Preload(d)
	case scheduler.Wait:
		for _, id := range d.IDs {
			c.step.Notify(id)
		}
	case scheduler.Reserve:
		c.step.Notify(d.ID)
	case scheduler.CallOff:
		if g := c.gangs.ActiveOfRun(msg.Run{Gang: d.ID, Attempt: d.Attempt}); g != nil {
			c.checkpoints.CancelStop(g) // the preemptor no longer needs its GPUs
		}
	default:
		c.step.ReportInternalError("unknown decision type %T", d)
	}
}
