package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim/cloud"
)

const (
	// scalingInterval is the Nomad Autoscaler's default evaluation interval.
	scalingInterval = 10 * time.Second
	// scalingTimeout ends a simulation in which the last gangs get no nodes.
	scalingTimeout = 48 * time.Hour
)

// Scaler decides the size of each pool. *capacity.Planner is one.
type Scaler interface {
	Plan(capacity.Input) capacity.Plan
}

// FleetOptions configures the simulation of a scenario with pools.
type FleetOptions struct {
	// Scaler sizes the pools. If it is nil, the capacity planner is used.
	Scaler Scaler
	// Initial maps a pool's name to its number of ready nodes at the start. A pool has at least its minimum.
	Initial map[string]int
	// Seed seeds the random boot times, stock-outs and spot reclaims.
	Seed uint64
	// Observe, if not nil, is called after each scaling round.
	Observe func(at time.Duration, plan capacity.Plan, groups []*cloud.Group)
}

type demandSource interface {
	Demand(time.Time) scheduler.Demand
}

// fleet connects a scaler and the simulated provider to the world. It is nil for a scenario without pools, and the
// methods that world calls accept a nil receiver.
type fleet struct {
	FleetOptions
	world   *world
	engine  demandSource
	ceiling *capacity.Ceiling
	groups  []*cloud.Group
	// scalingDue is set from a tick until the scheduler has decided on that tick's events.
	scalingDue bool
	// lastActive is the last time at which any gang was running or had yet to arrive.
	lastActive time.Duration
	// prefetches holds the downloads that wait for the first report of the new nodes.
	prefetches []prefetch
}

type prefetch struct{ node, model string }

func newFleet(w *world) *fleet {
	c := w.scenario.Capacity
	if len(c.Pools) == 0 {
		return nil
	}
	engine, ok := w.engine.(demandSource)
	if !ok {
		w.err = errors.New("this scheduler cannot simulate pools")
		return nil
	}
	ceiling, err := capacity.NewCeiling(w.scenario.EngineRules(), c.Pools)
	if err != nil {
		w.err = err
		return nil
	}
	for _, n := range w.scenario.Nodes {
		w.err = errors.Join(w.err, ceiling.SetNode(n))
	}
	f := &fleet{FleetOptions: w.options.Fleet, world: w, engine: engine, ceiling: ceiling}
	if f.Scaler == nil {
		f.Scaler = capacity.New(c.Config, capacity.State{})
	}
	for _, p := range c.Pools {
		f.groups = append(f.groups, cloud.NewGroup(p, *c.Markets[p.Name], f, max(p.Min, f.Initial[p.Name]), f.Seed))
	}
	w.timers.schedule(0, 0, f.tick)
	return f
}

// admit refuses a gang that the pools at their maximum could not run.
func (f *fleet) admit(j *job) error {
	if f == nil {
		return nil
	}
	spec := *j.Spec
	perNode, err := f.ceiling.Check(spec)
	j.Spec = &spec
	spec.GPUsPerNode = perNode
	return err
}

func (f *fleet) tick() {
	w := f.world
	w.rounds-- // ticks do not count towards the limit that detects a looping scheduler
	for _, g := range f.groups {
		g.Advance(w.now)
	}
	f.scalingDue = true
	if w.waiting < w.unfinished {
		f.lastActive = w.now
	}
	if w.now-f.lastActive < scalingTimeout {
		w.timers.schedule(w.now+scalingInterval, 0, f.tick)
	}
}

// scale runs a scaling round, once the scheduler has received all pending events.
func (f *fleet) scale() {
	if f == nil || !f.scalingDue || len(f.world.events) > 0 {
		return
	}
	w := f.world
	f.scalingDue = false
	in := capacity.Input{Now: w.clock(), Demand: f.engine.Demand(w.clock()), Nodes: f.poolNodes(), Deadline: f.deadline}
	plan := f.Scaler.Plan(in)
	f.drain(in, plan.Drains)
	f.prefetch(plan)
	for i, g := range f.groups {
		g.Scale(w.now, plan.Pools[i].Wanted)
	}
	if f.Observe != nil {
		f.Observe(w.now, plan, f.groups)
	}
}

func (f *fleet) deadline(id gang.ID) time.Time {
	if j := f.world.jobs[id]; j != nil && j.Spec.DeadlineMillis > 0 {
		return time.UnixMilli(j.Spec.DeadlineMillis)
	}
	return time.Time{}
}

func (f *fleet) poolNodes() []capacity.Node {
	var nodes []capacity.Node
	for _, g := range f.groups {
		for _, m := range g.Machines() {
			if !m.Joined {
				continue
			}
			n := capacity.Node{ID: m.ID, Pool: g.Pool.Name, Occupied: !f.Empty(m)}
			if m.GoneAt != 0 {
				n.Phase = capacity.Reclaimed
			}
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// drain stops placement on exactly the listed nodes, and closes their idle lanes.
func (f *fleet) drain(in capacity.Input, drains []capacity.Drain) {
	w := f.world
	evicts := make(map[string]bool, len(drains))
	for _, d := range drains {
		evicts[d.Node] = d.Evict
	}
	for _, member := range in.Nodes {
		n := w.nodes[member.ID]
		if evict, listed := evicts[member.ID]; n.cordoned != listed || n.drained != evict {
			n.cordoned = listed
			n.drained = evict
			w.nodeChanged(n)
		}
		if n.cordoned && n.heldGPUs == 0 && n.hasLanes {
			n.hasLanes = false
			w.queueEvents(scheduler.Warm{Place: gang.Member{Node: member.ID, GPUs: n.gpuIndexes()}})
		}
	}
}

// prefetch makes the nodes that joined in the previous round download the models in demand.
func (f *fleet) prefetch(plan capacity.Plan) {
	d := f.world.downloads
	if d == nil {
		return
	}
	for _, p := range f.prefetches {
		if m, stored := d.models[p.model]; stored && !f.world.nodes[p.node].down {
			d.stager.Tree().RequestDownload(f.world.clock(), p.node, m.pin.Digest, m.pin.Bytes)
		}
	}
	f.prefetches = nil
	for _, node := range plan.Joined {
		for _, m := range plan.Prefetch {
			f.prefetches = append(f.prefetches, prefetch{node, m.Name})
		}
	}
}

// Join implements cloud.Cluster.
func (f *fleet) Join(g *cloud.Group, m *cloud.Machine) {
	n := &node{spec: g.Pool.NodeSpec(f.world.scenario.Rules.Levels, m.Slot), slowdown: 1}
	n.spec.ID = m.ID
	n.spec.Name = m.ID
	f.world.nodes[m.ID] = n
	f.world.nodeChanged(n)
}

// Notify implements cloud.Cluster.
func (f *fleet) Notify(m *cloud.Machine) {
	n := f.world.nodes[m.ID]
	n.hasSpotNotice = true
	n.goneAt = m.GoneAt
	f.world.nodeChanged(n)
}

// Leave implements cloud.Cluster.
func (f *fleet) Leave(m *cloud.Machine) {
	w := f.world
	n := f.world.nodes[m.ID]
	n.down = true
	w.nodeChanged(n)
	for _, a := range slices.Clone(n.attempts) {
		w.endForRestart(a, scheduler.Spot)
		w.submit(a.job, time.Time{})
	}
	w.queueEvents(scheduler.NodeGone{ID: m.ID})
}

// Empty implements cloud.Cluster.
func (f *fleet) Empty(m *cloud.Machine) bool { return !f.world.nodes[m.ID].hasLanes }
