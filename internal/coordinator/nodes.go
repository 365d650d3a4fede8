package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// observeNode takes in what Nomad or a host says of a node, and tells the
// engine where that makes a difference.
func (c *Core) observeNode(in Input) {
	switch in := in.(type) {
	case NodesListed:
		c.listNodes(in.Nodes)
	case NodeChanged:
		c.nodes.Set(in.Node)
		c.templateNodes.setNode(in.Node.ID, in.Node.Properties)
	case NodeRemoved:
		c.removeNode(in.ID)
	case Inventory:
		c.noteUnresponsive(in.GPUs)
		for _, gpu := range c.nodes.SetInventory(in.GPUs) {
			c.gpuFailed(gpu)
			c.checks.require(check.OnFault, []string{gpu.UUID})
		}
	case DriverUp:
		if n := in.Notice; n != nil {
			in.Notice = &SpotNotice{Left: n.Left, Reason: clip(n.Reason)}
		}
		in.Problem = clip(in.Problem)
		c.nodes.DriverUp(nodes.Driver(in))
		c.health.driverUp(in)
		c.strays.expect(in.LiveLanes)
		if in.Problem != "" {
			c.leaveExcludedNode(in.UUIDs, in.Problem)
		}
		if in.LiveLanes != nil {
			c.closeVanished(in.UUIDs, in.LiveLanes)
		}
	case DriverDown:
		c.caches.disconnect(in.UUIDs)
		c.nodes.DriverDown(in.UUIDs)
		c.health.driverDown(in.UUIDs)
	case NodeChecked:
		c.nodeChecked(in)
	case HostSilent:
		c.nodes.MarkSilent(in.UUIDs)
	case HostHeard:
		c.nodes.MarkHeard(in.UUIDs)
	}
}

func (c *Core) listNodes(views []NodeView) {
	c.nodes.SetAll(views)
	listed := make(map[string]bool, len(views))
	for _, v := range views {
		listed[v.ID] = true
		c.templateNodes.setNode(v.ID, v.Properties)
	}
	for _, n := range slices.Clone(c.engine.Cluster().Nodes()) {
		if !listed[n.ID] {
			c.removeNode(n.ID)
		}
	}
}

func (c *Core) removeNode(id string) {
	c.templateNodes.setNode(id, nil)
	if c.nodes.Remove(id) {
		c.dropNode(id)
	}
}

// dropNode forgets a node that is gone from Nomad, once nothing is held there.
// What its host said is kept: the node may have left gangd's pool only, and come back.
func (c *Core) dropNode(id string) {
	known := c.engine.Cluster().Node(id)
	if !c.nodes.Removed(id) || known == nil || known.Used() != 0 {
		return
	}
	if err := c.engine.tell(scheduler.NodeGone{ID: id}); err != nil {
		c.fault("remove node %s: %w", id, err)
		return
	}
	c.nodes.Forget(id)
	c.pools.nodeChanged(id)
}

// noRoomOn keeps a node from taking lanes for a while: Nomad places none
// there, which may be for what other jobs of its hold.
func (c *Core) noRoomOn(id, why string) {
	c.nodes.BackOff(id, noRoomFor, "Nomad could not place a lane on this node: "+why)
}

// notOpened: Nomad's servers did not open a lane, as while they cannot be reached. That
// is no failure of the gang, nor of the node: both rest, so that few are tried while
// that lasts.
func (c *Core) notOpened(g *entry, l *lane, err error) {
	why := fmt.Sprintf("Nomad failed to open a lane on %s: %v", c.nodes.Name(l.rec.Node), err)
	c.nodes.BackOff(l.rec.Node, nomadRests, clip(why))
	c.fail(g, failure.NomadUnavailable, why, l)
}

// unreported names somebody who has not reported yet since this agent leads.
func (c *Core) unreported() string {
	if missing := c.nodes.Unreported(); missing != "" {
		return missing
	}
	for _, l := range c.lanes.all() { // who is not heard yet cannot take a gang
		if l.rec.State == gang.LaneIdle && l.rec.Gang == "" && !l.connected() {
			return fmt.Sprintf("idle lane %s on %s", l.rec.ID, c.nodes.Name(l.rec.Node))
		}
	}
	return c.strays.unheard()
}

// beginDeciding hands the queue to the engine once the nodes have reported,
// so that a narrow gang does not start ahead of a wide one only because the
// wide one's nodes were late, and none is given new lanes where idle ones were.
func (c *Core) beginDeciding() {
	if c.phase != phaseWarmingUp || !c.nodes.Listed() {
		return
	}
	if missing := c.unreported(); missing != "" {
		if c.now.Sub(c.restoredAt) < warmUp {
			return
		}
		c.note("warm-up timed out; scheduling without reports from all nodes", "after", warmUp, "missing", missing)
	}
	c.phase = phaseDeciding
	c.queue.enqueueAll()
	c.enforceBudgets()
}

// Nodes lists the nodes as an operator sees them.
func (v View) Nodes() []cluster.NodeStatus {
	out := make([]cluster.NodeStatus, 0, len(v.core.engine.Cluster().Nodes()))
	parking := v.parkingByNode()
	for _, n := range v.core.engine.Cluster().Nodes() {
		s := cluster.NodeStatus{ID: n.ID, Name: n.Name, Domains: n.Domains, State: n.State, Why: n.Why, Free: n.Free().Count(), HeardMillis: -1, Parking: parking[n.ID]}
		if n.Capacity != (cluster.Room{}) {
			s.Room = &cluster.RoomStatus{Capacity: n.Capacity, Foreign: n.Foreign, Left: n.Left(cluster.Free)}
		}
		s.FailedCheck, s.Fabric = v.failedCheck(n), v.core.engine.Cluster().DomainPath(n, v.core.cfg.Rules.Require)
		plugin, ahead := v.core.nodes.Plugin(n.ID)
		s.Plugin, s.ClockAheadMillis = plugin, ahead.Milliseconds()
		s.GPUs = make([]cluster.GPUStatus, 0, len(n.GPUs))
		for _, g := range n.GPUs {
			gs := cluster.GPUStatus{Index: g.Index, UUID: g.UUID, Model: g.Model, MemoryMiB: g.MemoryMiB, Island: g.Island, NUMA: g.NUMA, Healthy: g.Healthy, Reason: g.Reason, Job: g.Job, Faults: g.Faults}
			gs.AwaitsCheck = v.core.checks.checkable(g)
			if l := v.core.lanes.holder(g.UUID); l != nil {
				gs.Gang, gs.Lane = string(l.rec.Gang), string(l.rec.ID)
			}
			s.GPUs = append(s.GPUs, gs)
		}
		v.describeNodeGPUs(n, &s)
		out = append(out, s)
	}
	return out
}

// nodeHooks connects the node registry to the lanes, the quarantine and the engine.
func (c *Core) nodeHooks() nodes.Hooks {
	return nodes.Hooks{
		Now:         func() time.Time { return c.now },
		Quarantined: c.quarantine.Reason,
		Unchecked:   func(uuid string) (string, bool) { return c.checks.gate.Reason(uuid) },
		Amend: func(class string, spec *cluster.Spec) {
			c.strays.withhold(spec)
			c.pools.Amend(class, spec)
		},
		Holder: func(uuid string) *gang.Lane {
			if l := c.lanes.holder(uuid); l != nil {
				return &l.rec
			}
			return nil
		},
		Changed: func(spec cluster.Spec) {
			c.maintenance.coverNewNode(spec.ID, spec.Name)
			if err := c.engine.tell(scheduler.NodeSet{Node: spec}); err != nil {
				c.fault("update node: %w", err)
			}
			c.rebindCache(spec)
			c.namedNodes.nodeChanged(spec)
			c.checks.nodeChanged(spec.ID)
			c.pools.nodeChanged(spec.ID)
		},
	}
}
