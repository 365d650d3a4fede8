package coordinator

import (
	"strings"
	"time"

	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/quarantine"
	"github.com/gangd/gangd/internal/coordinator/telemetry"
	"github.com/gangd/gangd/internal/coordinator/timings"
	"github.com/gangd/gangd/internal/coordinator/tokenstore"
	"github.com/gangd/gangd/internal/coordinator/userids"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Core is the state of one term of one leader. Its components own that state;
// its own methods are the transitions that involve several of them.
type Core struct {
	*env

	gangs       *gangTable
	queue       *gangQueue
	lanes       *lanePool
	strays      *strays
	nodes       *nodes.Registry
	checkpoints *checkpointer
	results     *publisher
	retention   *retention
	maintenance *maintenance
	ledger      *ledger.Ledger
	quarantine  *quarantine.Set
	tokens      *tokenstore.Store
	userIDs     *userids.Table
	stats       *stats
	reclaims    *reclaims
	health      *healthChecks
	checks      *requiredChecks
	warmups     *warmupAdapter
	outage      outageWatch
	rates       submissionRates
	telemetry   telemetry.Store

	blockedJobs    *blockedJobs
	templateFaults templateFaults

	// restoredAt is when this term read its records.
	restoredAt time.Time
	// outranked: the epoch is raised, which ends this term.
	outranked bool
	sweep     uint64 // numbers the passes over all deadlines
	// answers are given once the engine has decided.
	answers []gangsAnswer
}

// Config is what the core is given.
type Config struct {
	// Rules are those of the engine.
	Rules scheduler.Config
	// Policy limits what tenants may submit.
	Policy policy.Rules
	Fence  gang.Fence
	// Weights configures the distribution of pinned versions.
	Weights weights.Settings
	// Capacity has the pools with which the term begins.
	Capacity capacity.Config
	// RequiredCheck says when GPUs must pass a check.
	RequiredCheck check.Requirement
	// SealKey tells terms that were from those that somebody has made up.
	SealKey gang.SealKey
	// ReadyTimeout is how long the members of a gang may take from the
	// decision until all are ready, where its template does not say.
	ReadyTimeout time.Duration
	// BlobOutageTimeout is how long a result waits on its node for the blob store.
	BlobOutageTimeout time.Duration
	// Lease is how long a keeper that is not autonomous runs without any agent.
	Lease time.Duration
	// NodeTimeout is the lost_after of tiers that do not set it; 0 keeps their defaults.
	NodeTimeout time.Duration
	// LaneIdle is how long a lane stays without a gang; with 0 none does.
	LaneIdle time.Duration
	// MaxQueue bounds the gangs that wait; MaxFinished those that are kept after their
	// end until they go to the archive.
	MaxQueue, MaxFinished int
	// MaxOpening limits the lanes that Nomad has been asked for and has not placed; 0 is unlimited.
	MaxOpening int
	// Retention is for how long after their end gangs stay in the archive; 0 for good.
	Retention time.Duration
	// Applied is told of each event that the engine took in, of when that was, and
	// of what it decided and refused; nil where nobody records that.
	Applied func(ev scheduler.Event, at time.Time, decisions []scheduler.Decision, refused error)
}

// NewCore makes the core of a term; its first input is Restored.
func NewCore(cfg Config) *Core {
	cfg.Rules.ConfirmsStarts = true
	if cfg.LaneIdle > 0 {
		cfg.Rules.Opening = gang.LaneOpenTime
	} else {
		cfg.Rules.Policy.NoWarmPools = true // no lane outlives its gang
	}
	e := &env{cfg: cfg}
	e.engine = &engineFeed{Engine: scheduler.New(cfg.Rules), env: e}
	e.estimator = &estimator{env: e, history: timings.New(&e.writes)}
	e.templateNodes, e.namedNodes = newTemplateNodes(e), &namedNodes{env: e, sets: make(map[string]*namedSet)}
	c := &Core{
		env:        e,
		gangs:      newGangTable(),
		results:    &publisher{env: e, unpublished: make(map[gang.ID]*entry)},
		ledger:     ledger.New(&e.writes, cfg.Rules.HalfLife),
		quarantine: quarantine.New(&e.writes),
		tokens:     tokenstore.New(&e.writes),
		rates:      make(submissionRates),
		userIDs:    userids.New(&e.writes),
	}
	c.nodes = nodes.New(len(cfg.Rules.Levels), c.nodeHooks())
	c.health = newHealthChecks(e, c.nodes)
	e.caches = newNodeCaches(e, c.gangs)
	c.queue = newGangQueue(e, c.gangs)
	c.lanes = newLanePool(e, c.gangs, c.ledger)
	c.strays = newStrays(c)
	e.pools = newAutoscaler(e, c.nodes, c.gangs, c.lanes)
	c.checks = newRequiredChecks(e, c.nodes, c.lanes)
	e.pools.hasStrays, e.pools.unchecked = c.strays.occupies, c.checks.withholdsAll
	c.reclaims = &reclaims{env: e, nodes: c.nodes, recent: make(map[gang.ID]recentFailure)}
	c.blockedJobs, c.templateFaults = &blockedJobs{env: e, lanes: c.lanes}, make(templateFaults)
	c.stats = newStats(e, c.gangs, c.lanes)
	c.checkpoints = &checkpointer{env: e, gangs: c.gangs, endGrace: c.endGrace, undropped: make(map[gang.ID]time.Time), unlisted: make(map[gang.ID]time.Time)}
	c.maintenance = &maintenance{env: e, nodes: c.nodes, windows: writeset.NewTable[gang.Window](&e.writes, writeset.Window, gang.WindowKey)}
	c.retention = &retention{
		env: e, gangs: c.gangs, lanes: c.lanes, nodes: c.nodes, ledger: c.ledger, quarantine: c.quarantine, view: c.View(),
		unarchived: make(map[gang.ID]time.Time),
	}
	c.warmups = newWarmups(e, c.lanes, c.retention)
	return c
}

// Engine is the rules of the engine, and its state between two steps.
func (c *Core) Engine() (scheduler.Config, scheduler.Snapshot) {
	return c.cfg.Rules, c.engine.Snapshot()
}

// Cluster is what the engine holds of the nodes: it can be checked between two steps.
func (c *Core) Cluster() *cluster.Cluster { return c.engine.Cluster() }

// Step takes in what has happened by now, in its order. A decision is on the whole
// cluster: there is one for all of it.
func (c *Core) Step(now time.Time, happened ...Input) Effects {
	c.now = now
	c.out = Effects{}
	for _, in := range happened {
		c.leaveRoom(usual)
		c.dispatch(in)
	}
	c.beginDeciding()
	c.advancePipelines()
	c.conclude()
	c.lanes.pacer.submit()
	c.answer()
	c.flush()
	return c.out
}

// dispatch is the table of what the core can be told.
func (c *Core) dispatch(in Input) {
	switch in := in.(type) {
	case Restored:
		c.restore(in)
	case SubmitRequest:
		c.submit(in)
	case CancelRequest:
		c.cancel(in)
	case ArrayRequest:
		c.changeArray(in)
	case HoldRequest:
		c.hold(in)
	case UpdateRequest:
		c.act(Answer{Reply: in.Reply, Err: c.update(in)})
	case RedactRequest:
		c.act(Answer{Reply: in.Reply, Err: c.redact(in.ID)})
	case ReorderRequest:
		c.reorder(in)
	case WindowRequest:
		c.maintenance.plan(in)
	case WindowGoneRequest:
		c.maintenance.cancel(in)
	case QuarantineRequest:
		c.startQuarantine(in)
	case EndQuarantineRequest:
		c.endQuarantine(in)
	case CheckRefused:
		c.checks.refused(in)
	case TokenRequest:
		c.act(Answer{Reply: in.Reply, Err: c.tokens.Create(in.Record, c.now)})
	case TokenGoneRequest:
		c.act(Answer{Reply: in.Reply, Err: c.tokens.Revoke(in.ID)})
	case NodesListed, NodeChanged, NodeRemoved, Inventory, DriverUp, DriverDown, NodeChecked, HostSilent, HostHeard:
		c.observeNode(in)
	case LaneJobsListed, LaneJobChanged, LaneJobRemoved, LaneBlocked, LaneOpened, LanePurged, TemplatePlacement, JobsBlocked:
		c.observeNomad(in)
	case GPUsSampled:
		c.sampled(in)
	case CacheReported:
		c.cacheReported(in)
	case PrefetchRequest:
		c.prefetchWeights(in)
	case TemplateSeen:
		c.queue.templateSeen(in)
	case TemplateProbed:
		c.queue.templateProbed(in)
	case Published:
		c.published(in)
	case SavedFound:
		c.savedFound(in)
	case SavedVerified:
		c.savedVerified(in)
	case CheckpointsListed:
		c.checkpoints.sweep(in)
	case SavedDropped:
		c.checkpoints.savedDropped(in)
	case GangArchived:
		c.retention.gangArchived(in)
	case GangsExpired:
		c.retention.gangsExpired(in)
	case Reconfigure:
		c.reconfigure(in)
	case Forecasted:
		c.forecasted(in)
	case ModelsDeclared:
		c.warmups.declare(in)
	case WarmupsSubmitted:
		c.warmups.submitted(in)
	case Tick:
		c.tick()
	case KeeperAdmit:
		c.admit(in)
	case keeperWord:
		c.observeKeeper(in)
	default:
		c.fault("unknown input type %T", in)
	}
}

// conclude has the engine decide on what it took in. To carry that out may tell it
// more, on which it decides in the next round.
func (c *Core) conclude() {
	c.checks.withholdNew()
	for c.caches.flush(); c.engine.undecided(); c.caches.flush() {
		c.strays.holdGangs(c.queue)
		for _, d := range c.engine.decide() {
			c.leaveRoom(usual)
			c.carryOut(d)
		}
	}
}

func (c *Core) carryOut(d scheduler.Decision) {
	switch d := d.(type) {
	case scheduler.Start:
		c.launch(d)
	case scheduler.Stop:
		c.obeyStop(d)
	case scheduler.Preload:
		c.lanes.preload(d)
	case scheduler.Wait:
		for _, id := range d.IDs {
			c.act(Changed{id})
		}
	case scheduler.Reserve:
		c.act(Changed{d.ID})
	case scheduler.CallOff:
		if g := c.gangs.active(Run{d.ID, d.Attempt}); g != nil {
			c.checkpoints.carryOn(g) // who it was to make room for needs it no more
		}
	default:
		c.fault("unknown decision type %T", d)
	}
}

// clip bounds a message that goes into a record. It drops the middle, because a chain of
// wrapped errors ends with its cause.
func clip(s string) string { return elide(s, maxWhy) }

// elide keeps at most limit bytes from the two ends of s.
func elide(s string, limit int) string {
	const mark = "…"
	if len(s) <= limit+len(mark) {
		return s
	}
	return strings.ToValidUTF8(s[:limit/2]+mark+s[len(s)-limit/2:], "")
}
