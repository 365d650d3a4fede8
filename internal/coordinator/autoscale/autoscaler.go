// Package autoscale connects the capacity planner to the leader's nodes and gangs.
package autoscale

import (
	"reflect"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/caches"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/nodesets"
	"github.com/gangd/gangd/internal/coordinator/pools"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/templates"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const planInterval = 2 * time.Second

// Autoscaler feeds the capacity planner and executes its plans. It only decides how many nodes each pool should have.
// The Nomad Autoscaler, a separate program, adds and removes the machines.
type Autoscaler struct {
	*pools.Manager
	step          *step.Step
	engine        *feed.Engine
	gangs         *gangs.Index
	lanes         *lanes.Index
	templates     *templates.Registry
	nodes         *nodes.Registry
	caches        *caches.Caches
	templateNodes *nodesets.Constrained

	profiles pools.Profiles
	// ceiling models the cluster with every pool at its maximum size. It is built on first use, and rebuilt when the
	// engine's configuration differs from ceilingRules.
	ceiling      *capacity.Ceiling
	ceilingRules scheduler.Config
	// spotNodes holds the nodes that the engine's set onDemandSet excludes. It is nil until that set is first used.
	spotNodes map[string]bool
	// restricted holds the pending gangs that the engine confines to onDemandSet, because their deadlines are near.
	restricted map[gang.ID]bool
	// nodeSets returns the names of all node sets of a gang.
	nodeSets func(*gangs.Gang) []string
	// listedAt is when Nomad first sent its full state in this term. Planning waits for that, because the state that
	// this agent had as a follower may be stale.
	listedAt time.Time
	nextPlan time.Time
	// holdSentAt records when HoldNode was last sent for each node. An entry is dropped after holdRetry.
	holdSentAt map[string]time.Time
	// hasStrays reports whether a node runs lanes that have no record.
	hasStrays func(node string) bool
	// unchecked reports whether all GPUs of a node await their required check.
	unchecked func(*cluster.Node) bool
}

// New returns an Autoscaler that has no pools until Restore.
func New(s *step.Step, engine *feed.Engine, allGangs *gangs.Index, allLanes *lanes.Index, templateRegistry *templates.Registry, registry *nodes.Registry,
	cached *caches.Caches, sets *nodesets.Constrained, nodeSets func(*gangs.Gang) []string, hasStrays func(node string) bool,
	unchecked func(*cluster.Node) bool) *Autoscaler {
	return &Autoscaler{
		step: s, engine: engine, gangs: allGangs, lanes: allLanes, templates: templateRegistry, nodes: registry, caches: cached, templateNodes: sets,
		nodeSets: nodeSets, hasStrays: hasStrays, unchecked: unchecked, Manager: pools.New(s.Writes()), profiles: make(pools.Profiles),
		restricted: make(map[gang.ID]bool), holdSentAt: make(map[string]time.Time),
	}
}

// PoolOf returns the pool of a node, or nil.
func (a *Autoscaler) PoolOf(node string) *capacity.Pool { return a.OfClass(a.nodes.Class(node)) }

// HourlyPrice returns the price of a whole node, or 0 if it is in no pool.
func (a *Autoscaler) HourlyPrice(node string) float64 {
	if p := a.PoolOf(node); p != nil {
		return p.Price
	}
	return 0
}

// Reload applies a new configuration, and discards the pools' learned profiles.
func (a *Autoscaler) Reload(config capacity.Config) {
	clear(a.profiles)
	if reflect.DeepEqual(config, a.Config()) {
		return
	}
	a.Configure(config)
	a.ceiling = nil
	a.nodes.RefreshNodes(a.nodes.IDs())
	a.nextPlan = a.step.Now()
	if !a.Enabled() {
		a.restrict(nil)
	}
}

// MarkNomadListed records that Nomad has sent its full state, which planning requires.
func (a *Autoscaler) MarkNomadListed() {
	if a.listedAt.IsZero() {
		a.listedAt = a.step.Now()
	}
}

// HandleNodeChange handles a node that the engine has added, updated or removed.
func (a *Autoscaler) HandleNodeChange(id string) {
	a.updateCeiling(id)
	a.updateSpot(id)
}

// Due reports whether to plan now. A new leader first waits for the nodes to reconnect:
// otherwise it would order replacements for them.
func (a *Autoscaler) Due() bool {
	if !a.Enabled() || !a.step.Deciding() || a.listedAt.IsZero() || a.step.Now().Before(a.nextPlan) {
		return false
	}
	return len(a.Current().Pools) > 0 || a.step.Now().Sub(a.listedAt) >= lanes.FailoverGrace ||
		len(a.nodes.IDs()) == 0 || a.nodes.Unreported() == ""
}

// PlanRound computes a capacity plan and applies it.
func (a *Autoscaler) PlanRound() {
	now := a.step.Now()
	previous := a.Current()
	a.nextPlan = now.Add(planInterval)
	poolNodes := a.poolNodes()
	a.holdNodes(poolNodes)
	plan, amended := a.Plan(capacity.Input{
		Now: now, Demand: a.engine.Demand(now), Nodes: poolNodes, Deadline: a.deadline,
		Allows: a.poolFilter(), AllowsNode: a.nodeFilter(),
	})
	a.nodes.RefreshNodes(amended) // this makes drained nodes unschedulable, which closes their idle lanes
	a.restrict(plan.AvoidSpot)
	for _, node := range plan.Joined {
		a.prefetch(node, plan.Prefetch)
	}
	a.announce(previous, plan)
}

func (a *Autoscaler) deadline(id gang.ID) time.Time {
	if g := a.gangs.Get(id); g != nil && g.Spec().DeadlineMillis > 0 {
		return time.UnixMilli(g.Spec().DeadlineMillis)
	}
	return time.Time{}
}

// poolNodes lists the live nodes of all pools, and updates the pools' profiles from them.
func (a *Autoscaler) poolNodes() (out []capacity.Node) {
	hasLane := make(map[string]bool)
	for _, l := range a.lanes.All() {
		hasLane[l.Node()] = hasLane[l.Node()] || !l.Freed()
	}
	ready := make(map[string][]*feasibility.Node)
	for _, id := range a.nodes.IDs() {
		pool := a.PoolOf(id)
		if pool == nil || a.nodes.Removed(id) {
			continue
		}
		o := a.nodes.Observe(id)
		n := capacity.Node{ID: id, Pool: pool.Name, Phase: a.phase(o, pool), Foreign: o.OtherJobs || a.hasStrays(id), CachedBytes: a.cachedBytes(id)}
		n.Occupied = n.Foreign || hasLane[id]
		n.Uploading = o.Uploading || needsHold(o)
		n.Ineligible = !o.Eligible
		seen := a.engine.Cluster().Node(id)
		n.Reserved = seen != nil && a.engine.IsBooked(seen)
		if seen != nil && a.unchecked(seen) {
			n.Grace = check.MaxRun
		}
		if n.Phase == capacity.Ready && o.Properties != nil {
			ready[pool.Name] = append(ready[pool.Name], o.Properties)
		}
		out = append(out, n)
	}
	for _, p := range a.Config().Pools {
		a.profiles.Observe(a.step.Now(), p.Name, ready[p.Name])
	}
	return out
}

func (a *Autoscaler) phase(o nodes.Observed, pool *capacity.Pool) capacity.Phase {
	n := a.engine.Cluster().Node(o.ID)
	switch {
	case o.Draining:
		return capacity.Leaving
	case o.Noticed, pool.Spot && o.State == client.NodeSilent: // a silent spot node is probably gone, and Nomad takes minutes to notice
		return capacity.Reclaimed
	case pool.Spot && o.Eligible && !o.Reported && a.InService(pool.Name, o.ID): // the node vanished during a failover
		return capacity.Reclaimed
	case n == nil || n.State == client.NodeMaintenance || o.Superseded:
		return capacity.NotReady
	case !a.InService(pool.Name, o.ID) && a.unchecked(n): // the required check counts as part of the node's boot
		return capacity.NotReady
	case o.State == client.NodeReady || o.State == client.NodeFull:
		return capacity.Ready
	}
	return capacity.NotReady
}

func (a *Autoscaler) cachedBytes(node string) (total int64) {
	for _, c := range a.caches.Copies(node) {
		total += c.Bytes
	}
	return total
}

// prefetch fills up to half of a new node's cache with the models in demand.
func (a *Autoscaler) prefetch(node string, models []capacity.Model) {
	size, _ := a.caches.Tree().Capacity(node)
	freeBytes := size / 2
	for _, m := range models {
		pins := m.Pins.Public() // a tenant's image goes only to the nodes that run its gangs
		if pins.Bytes() > freeBytes {
			continue
		}
		freeBytes -= pins.Bytes()
		for _, pin := range pins {
			a.caches.RequestDownload(a.step.Now(), node, pin)
		}
	}
}

// AllowedPools lists the pools whose next nodes are expected to meet the requirements.
func (a *Autoscaler) AllowedPools(r feasibility.Requirements) (out []*capacity.Pool) {
	all := a.Config().Pools
	for i := range all {
		if all[i].Max > 0 && a.profiles.Allows(&all[i], r) {
			out = append(out, &all[i])
		}
	}
	return out
}

// poolFilter returns a function for capacity.Input.Allows. It caches its result for gangs with equal requirements.
func (a *Autoscaler) poolFilter() func(*gang.Spec, string) bool {
	allowed := make(map[[3]any][]*capacity.Pool)
	return func(spec *gang.Spec, pool string) bool {
		key := [3]any{spec.Template, nodesets.OwnName(spec), spec.Runtime()}
		if _, known := allowed[key]; !known {
			allowed[key] = a.AllowedPools(a.templateNodes.Requirements(spec))
		}
		return slices.ContainsFunc(allowed[key], func(p *capacity.Pool) bool { return p.Name == pool })
	}
}

// nodeFilter returns a function for capacity.Input.AllowsNode. It caches each gang's node sets.
func (a *Autoscaler) nodeFilter() func(*gang.Spec, *cluster.Node) bool {
	sets := make(map[*gang.Spec]nodesets.Sets)
	return func(spec *gang.Spec, n *cluster.Node) bool {
		if sets[spec] == nil {
			sets[spec] = a.templateNodes.PeekAll(spec)
		}
		return sets[spec].Has(n.ID)
	}
}
