package coordinator

import (
	"reflect"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/pools"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const planInterval = 2 * time.Second

// autoscaler feeds the capacity planner and carries out its plans.
type autoscaler struct {
	*pools.Manager
	env   *env
	nodes *nodes.Registry
	gangs *gangTable
	lanes *lanePool

	profiles  pools.Profiles
	admission *admission
	spot      *spotPolicy
	// listed is when Nomad first sent its full state in this term. A follower's copy may be stale.
	listed   time.Time
	nextPlan time.Time
	// hasStrays reports whether a node runs lanes that have no record.
	hasStrays func(node string) bool
	// unchecked reports whether all GPUs of a node await their required check.
	unchecked func(*cluster.Node) bool
}

func newAutoscaler(e *env, registry *nodes.Registry, gangs *gangTable, lanes *lanePool) *autoscaler {
	return &autoscaler{
		Manager: pools.New(&e.writes), env: e, nodes: registry, gangs: gangs, lanes: lanes,
		profiles: make(pools.Profiles), admission: &admission{env: e}, spot: newSpotPolicy(e, gangs),
	}
}

// poolOf returns the pool of a node, or nil.
func (a *autoscaler) poolOf(node string) *capacity.Pool { return a.OfClass(a.nodes.Class(node)) }

// hourlyPrice returns the price of a whole node, or 0 if it is in no pool.
func (a *autoscaler) hourlyPrice(node string) float64 {
	if p := a.poolOf(node); p != nil {
		return p.Price
	}
	return 0
}

func (a *autoscaler) reconfigure(config capacity.Config) {
	clear(a.profiles)
	if reflect.DeepEqual(config, a.Config()) {
		return
	}
	a.Configure(config)
	a.admission.reset()
	a.nodes.RefreshNodes(a.nodes.IDs())
	a.nextPlan = a.env.now
	if !a.Enabled() {
		a.spot.restrict(nil)
	}
}

func (a *autoscaler) nomadListed() {
	if a.listed.IsZero() {
		a.listed = a.env.now
	}
}

// nodeChanged follows a node that the engine has added, updated or removed.
func (a *autoscaler) nodeChanged(id string) {
	a.admission.nodeChanged(id)
	a.spot.nodeChanged(id)
}

// due reports whether to plan now. A new leader first waits for the nodes to reconnect:
// otherwise it would order replacements for them.
func (a *autoscaler) due() bool {
	if !a.Enabled() || !a.env.deciding() || a.listed.IsZero() || a.env.now.Before(a.nextPlan) {
		return false
	}
	return len(a.Current().Pools) > 0 || a.env.now.Sub(a.listed) >= failoverGrace ||
		len(a.nodes.IDs()) == 0 || a.nodes.Unreported() == ""
}

// autoscale runs a planning round if one is due.
func (c *Core) autoscale() {
	if !c.pools.due() {
		return
	}
	// Nomad lists a terminated machine as down for a day. If it returns, it is added again.
	for _, id := range c.nodes.IDs() {
		if c.pools.poolOf(id) != nil && c.nodes.Observe(id).Down {
			c.removeNode(id)
		}
	}
	c.conclude() // a gang that can start now is not demand for more nodes
	c.cut()      // the pools' records get a transaction of their own
	c.pools.planRound()
	c.cut()
}

func (a *autoscaler) planRound() {
	now, previous := a.env.now, a.Current()
	a.nextPlan = now.Add(planInterval)
	plan, amended := a.Plan(capacity.Input{
		Now: now, Demand: a.env.engine.Demand(now), Nodes: a.members(), Deadline: a.deadline,
		Allows: a.poolFilter(), AllowsNode: a.nodeFilter(),
	})
	a.nodes.RefreshNodes(amended) // idle lanes close once their node is unschedulable
	a.spot.restrict(plan.AvoidSpot)
	for _, node := range plan.Joined {
		a.prefetch(node, plan.Prefetch)
	}
	a.announce(previous, plan)
}

func (a *autoscaler) deadline(id gang.ID) time.Time {
	if g := a.gangs.get(id); g != nil && g.spec.DeadlineMillis > 0 {
		return time.UnixMilli(g.spec.DeadlineMillis)
	}
	return time.Time{}
}

// members lists the live nodes of all pools, and updates the pools' profiles from them.
func (a *autoscaler) members() (out []capacity.Node) {
	hasLane := make(map[string]bool)
	for _, l := range a.lanes.all() {
		hasLane[l.rec.Node] = hasLane[l.rec.Node] || !l.freed()
	}
	ready := make(map[string][]*feasibility.Node)
	for _, id := range a.nodes.IDs() {
		pool := a.poolOf(id)
		if pool == nil || a.nodes.Removed(id) {
			continue
		}
		o := a.nodes.Observe(id)
		n := capacity.Node{ID: id, Pool: pool.Name, Phase: a.phase(o, pool), Foreign: o.OtherJobs || len(o.HeldBy) > 0 || a.hasStrays(id), CachedBytes: a.cachedBytes(id)}
		n.Occupied = n.Foreign || hasLane[id]
		if seen := a.env.engine.Cluster().Node(id); seen != nil && a.unchecked(seen) {
			n.Grace = check.MaxRun
		}
		if n.Phase == capacity.Ready && o.Properties != nil {
			ready[pool.Name] = append(ready[pool.Name], o.Properties)
		}
		out = append(out, n)
	}
	for _, p := range a.Config().Pools {
		a.profiles.Observe(a.env.now, p.Name, ready[p.Name])
	}
	return out
}

func (a *autoscaler) phase(o nodes.Observed, pool *capacity.Pool) capacity.Phase {
	n := a.env.engine.Cluster().Node(o.ID)
	switch {
	case o.Draining:
		return capacity.Leaving
	case o.Noticed, pool.Spot && o.State == cluster.NodeSilent: // Nomad takes minutes to notice
		return capacity.Reclaimed
	case pool.Spot && o.Eligible && !o.Heard && a.InService(pool.Name, o.ID): // it vanished during a failover
		return capacity.Reclaimed
	case n == nil || n.State == cluster.NodeMaintenance || o.Superseded:
		return capacity.NotReady
	case !a.InService(pool.Name, o.ID) && a.unchecked(n): // the check is part of its boot
		return capacity.NotReady
	case o.State == cluster.NodeReady || o.State == cluster.NodeFull:
		return capacity.Ready
	}
	return capacity.NotReady
}

func (a *autoscaler) cachedBytes(node string) (total int64) {
	if h := a.env.caches.byNode[node]; h != nil {
		for _, c := range h.Report.Copies {
			total += c.Bytes
		}
	}
	return total
}

// prefetch fills up to half of a new node's cache with the models in demand.
func (a *autoscaler) prefetch(node string, models []capacity.Model) {
	tree := a.env.caches.Tree()
	size, _ := tree.Capacity(node)
	room := size / 2
	for _, m := range models {
		pins := m.Pins.Public() // an older driver would store a tenant's image world-readable
		if pins.Bytes() > room {
			continue
		}
		room -= pins.Bytes()
		for _, pin := range pins {
			tree.Want(a.env.now, node, pin.Digest, pin.Bytes)
		}
	}
}

// allowedPools lists the pools whose next nodes are expected to meet the requirements.
func (a *autoscaler) allowedPools(r feasibility.Requirements) (out []*capacity.Pool) {
	all := a.Config().Pools
	for i := range all {
		if all[i].Max > 0 && a.profiles.Allows(&all[i], r) {
			out = append(out, &all[i])
		}
	}
	return out
}

// poolFilter returns a capacity.Input.Allows that evaluates equal requirements once.
func (a *autoscaler) poolFilter() func(*gang.Spec, string) bool {
	allowed := make(map[[2]string][]*capacity.Pool)
	return func(spec *gang.Spec, pool string) bool {
		key := [2]string{spec.Template, ownSetName(spec)}
		if _, known := allowed[key]; !known {
			allowed[key] = a.allowedPools(a.env.templateNodes.requirements(spec))
		}
		return slices.ContainsFunc(allowed[key], func(p *capacity.Pool) bool { return p.Name == pool })
	}
}

// nodeFilter returns a capacity.Input.AllowsNode that looks up each gang's sets once.
func (a *autoscaler) nodeFilter() func(*gang.Spec, *cluster.Node) bool {
	sets := make(map[*gang.Spec]requirementSets)
	return func(spec *gang.Spec, n *cluster.Node) bool {
		if sets[spec] == nil {
			sets[spec] = a.env.templateNodes.peekAll(spec)
		}
		return sets[spec].has(n.ID)
	}
}
