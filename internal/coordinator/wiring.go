package coordinator

import (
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
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/nodesets"
	"github.com/gangd/gangd/internal/coordinator/outcomes"
	"github.com/gangd/gangd/internal/coordinator/retention"
	"github.com/gangd/gangd/internal/coordinator/stats"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/strays"
	"github.com/gangd/gangd/internal/coordinator/telemetry"
	"github.com/gangd/gangd/internal/coordinator/templates"
	"github.com/gangd/gangd/internal/coordinator/tokenstore"
	"github.com/gangd/gangd/internal/coordinator/userids"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/coordinator/warmups"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// NewCore returns the core of a new term. Its first input must be msg.Restored.
func NewCore(cfg Config) *Core {
	cfg.Rules.ConfirmsStarts = true
	if cfg.LaneIdle > 0 {
		cfg.Rules.Opening = gang.LaneOpenTime
	} else {
		cfg.Rules.Policy.NoWarmPools = true // no lane outlives its gang
	}
	c := &Core{cfg: &cfg, step: new(step.Step), forecasts: new(view.Forecasts)}
	// The components refer to the stopper and to demand through interfaces, so allocate both first. connect fills them in.
	c.stopper = new(stopper)
	c.demand = new(demand)
	c.createComponents()
	c.connect()
	return c
}

// createComponents creates the components that own state, each after its dependencies.
func (c *Core) createComponents() {
	cfg := c.cfg
	writes := c.step.Writes()
	c.engine = feed.New(c.step, cfg.Rules, cfg.Applied)
	c.ledger = ledger.New(writes, cfg.Rules.HalfLife)
	c.tokens = tokenstore.New(writes)
	c.userIDs = userids.New(writes)
	c.outcomes = outcomes.New(writes)
	c.gate = health.NewGate(writes, cfg.RequiredCheck.On)
	c.nodes = nodes.New(len(cfg.Rules.Levels), c.nodeHooks())
	c.templates = templates.New(c.step)
	c.templateNodes = nodesets.NewConstrained(c.engine)
	c.namedNodes = nodesets.NewNamed(c.engine)
	c.gangs = gangs.NewTable(c.step, c.engine, c.templates, c.nodes.Name)
	c.queue = gangs.NewQueue(c.step, c.engine, c.gangs, c.templates, c.demand)
	c.results = gangs.NewPublisher(c.step, c.gangs)
	c.caches = caches.New(c.step, c.engine, c.nodes, cfg.Weights, c.gangs.StateOf)
	c.caches.Lacks = c.templateNodes.MissingFeature
	c.lanes = lanes.NewPool(lanes.Config{Fence: cfg.Fence, Lease: cfg.Lease, LaneIdle: cfg.LaneIdle},
		c.step, c.engine, c.gangs, c.templates, c.caches, c.ledger, func(node string) float64 { return c.pools.HourlyPrice(node) })
	c.estimator = estimates.New(c.step, c.engine, cfg.Fence)
	c.checkpoints = checkpoints.New(c.step, c.engine, c.gangs, c.queue, c.estimator, c.stopper, cfg.Fence)
	c.liveness = liveness.New(c.step, &c.gangs.Index, c.nodes)
	c.strays = strays.New(c.step, c.engine, &c.gangs.Index, &c.lanes.Index, cfg.Lease, c.nodes.RefreshNodes, cfg.SealKey.Installation())
	c.health = health.NewJudge(c.step, c.engine, c.nodes, &c.gangs.Index, c.gate, c.demand.Fits)
	c.probes = checks.NewProbes(c.step, c.engine, c.nodes, c.health)
	c.disks = checks.NewDisks(c.step, c.nodes)
	c.checks = checks.NewRequired(c.step, c.engine, &c.lanes.Index, c.nodes, c.caches, c.templateNodes, cfg.RequiredCheck.Interval, c.gate, c.health)
	c.drains = &drainGuard{step: c.step, nodes: c.nodes, lanes: &c.lanes.Index, queue: c.queue, uploading: make(map[string]*uploadingHost)}
	c.lanes.PostponePurges(c.drains.keepsAllocation)
	c.pools = autoscale.New(c.step, c.engine, &c.gangs.Index, &c.lanes.Index, c.templates, c.nodes, c.caches, c.templateNodes,
		c.demand.nodeSets, c.strays.Occupies, c.checks.WithholdsAll)
	c.reclaims = autoscale.NewReclaims(c.step, c.gangs, c.nodes, c.pools)
	c.maintenance = maintenance.New(c.step, c.engine, c.nodes, c.knownTenants)
	c.blockedJobs = blockedjobs.New(c.step, c.engine, &c.lanes.Index, c.templateNodes)
	c.stats = stats.New(c.step, c.engine, &c.gangs.Index, c.lanes)
	c.retention = retention.New(c.step, c.engine, c.gangs, &c.lanes.Index, c.checkpoints, c.nodes, c.ledger, c.health, c.estimator,
		cfg.MaxFinished, cfg.Retention, func(id gang.ID) *ganginfo.Status { return c.reader.Gang(id) })
}

// knownTenants lists the tenants that have a token or recorded usage, in no order and with duplicates.
func (c *Core) knownTenants() (names []string) {
	for name := range c.ledger.Totals() {
		names = append(names, name)
	}
	for _, t := range c.tokens.List() {
		if t.Tenant != "" {
			names = append(names, t.Tenant)
		}
	}
	return names
}

// connect wires the transitions and the views to the components that they use. None of them refers to the Core.
func (c *Core) connect() {
	samples := new(telemetry.Store)
	c.budgets = &budgets{cfg: c.cfg, step: c.step, gangs: &c.gangs.Index, queue: c.queue, lanes: c.lanes, checkpoints: c.checkpoints}
	c.warmups = &warmupAdapter{cfg: c.cfg, step: c.step, engine: c.engine, lanes: c.lanes, retention: c.retention, planner: warmups.New()}
	*c.demand = demand{
		step: c.step, caches: c.caches, budgets: c.budgets, pools: c.pools, estimator: c.estimator, templateNodes: c.templateNodes,
		namedNodes: c.namedNodes, forecasts: c.forecasts, queue: c.queue, engine: c.engine,
	}
	*c.stopper = stopper{
		step: c.step, engine: c.engine, gangs: c.gangs, queue: c.queue, lanes: c.lanes, checkpoints: c.checkpoints,
		results: c.results, nodes: c.nodes, probes: c.probes, liveness: c.liveness, health: c.health, disks: c.disks,
		stats: c.stats, pools: c.pools, estimator: c.estimator, retention: c.retention, reclaims: c.reclaims, warmups: c.warmups,
		outcomes: c.outcomes,
	}
	c.launcher = &launcher{
		cfg: c.cfg, step: c.step, engine: c.engine, gangs: c.gangs, queue: c.queue, lanes: c.lanes, checkpoints: c.checkpoints,
		templates: c.templates, nodes: c.nodes, stopper: c.stopper, demand: c.demand, health: c.health, probes: c.probes, strays: c.strays, stats: c.stats,
		estimator: c.estimator,
	}
	c.watchdog = &watchdog{
		cfg: c.cfg, step: c.step, engine: c.engine, gangs: c.gangs, lanes: c.lanes, checkpoints: c.checkpoints, nodes: c.nodes,
		health: c.health, telemetry: samples, stopper: c.stopper, liveness: c.liveness, stats: c.stats, estimator: c.estimator,
	}
	c.admission = &admitter{
		cfg: c.cfg, step: c.step, engine: c.engine, gangs: c.gangs, queue: c.queue, checkpoints: c.checkpoints, userIDs: c.userIDs,
		nodes: c.nodes, caches: c.caches, checks: c.checks, budgets: c.budgets, pools: c.pools, estimator: c.estimator, templateNodes: c.templateNodes,
		namedNodes: c.namedNodes, warmups: c.warmups, rates: make(submissionRates),
	}
	c.reader = view.New(view.Sources{
		Step: c.step, Engine: c.engine, Gangs: &c.gangs.Index, Queue: c.queue, Lanes: &c.lanes.Index, Checkpoints: c.checkpoints,
		Templates: c.templates, Nodes: c.nodes, Ledger: c.ledger, Probes: c.probes, Telemetry: samples, Liveness: c.liveness,
		Demand: c.demand, Caches: c.caches, Health: c.health, Disks: c.disks, Checks: c.checks, Strays: c.strays, Budgets: c.budgets, Stats: c.stats,
		Uploads: c.results, Pools: c.pools, Forecasts: c.forecasts, Rules: &c.cfg.Rules, Policy: &c.cfg.Policy,
	})
}

// nodeHooks connects the node registry to the lanes, the health decisions and the engine.
func (c *Core) nodeHooks() nodes.Hooks {
	return nodes.Hooks{
		Now:         c.step.Now,
		Quarantined: func(uuid string) (string, bool) { return c.health.Quarantined(uuid) },
		Excluded:    func(id string) (cluster.HealthCheck, string) { return c.health.Excluded(id) },
		BackedOff:   func(id string) string { return c.health.BackedOff(id) },
		Unchecked:   c.gate.Reason,
		Amend: func(class string, spec *cluster.Spec) {
			c.strays.Withhold(spec)
			c.pools.Amend(class, spec)
		},
		Holder: func(uuid string) nodes.Lane {
			if l := c.lanes.Holder(uuid); l != nil {
				return l
			}
			return nil
		},
		Changed: func(spec cluster.Spec) {
			c.maintenance.CoverNewNode(spec.ID, spec.Name)
			c.engine.Report(scheduler.NodeSet{Node: spec}, "update node")
			c.caches.HandleNodeChange(spec)
			c.namedNodes.HandleNodeChange(spec)
			c.checks.HandleNodeChange(spec.ID)
			c.pools.HandleNodeChange(spec.ID)
			for _, gpu := range spec.GPUs {
				c.wakeHolders(gpu.UUID)
			}
		},
	}
}
