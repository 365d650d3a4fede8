package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// nodeReportTimeout limits how long a new leader waits for the nodes to report before it starts to schedule. Nodes
// notice a stopped leader about a second after it has lost the lock.
const nodeReportTimeout = 2500 * time.Millisecond

func (c *Core) handleDriverUp(in msg.DriverUp) {
	if n := in.Notice; n != nil {
		in.Notice = &msg.SpotNotice{Left: n.Left, Reason: step.Clip(n.Reason)}
	}
	in.Problem = step.Clip(in.Problem)
	c.handleExitsReported(in.UUIDs, in.Exits)
	if in.LiveLanes != nil && !c.nodes.ShutdownBy(in.UUIDs).IsZero() {
		c.closeVanished(in.UUIDs, in.LiveLanes) // do this before the shutdown is cleared, so that the shutdown is recorded as the cause
	}
	c.nodes.HandleDriverUp(nodes.Driver(in))
	c.wakeHolders(in.UUIDs...)
	c.handleUploadsReported(in)
	c.drains.handleDriverUp(in)
	c.probes.HandleDriverUp(in)
	c.strays.Expect(in.LiveLanes)
	if problem := cmp.Or(in.Disk.Problem, in.Problem); problem != "" {
		c.requeueFromExcludedNode(in.UUIDs, problem)
	}
	c.stopper.relieveDisk(in.UUIDs, in.Disk)
	if in.LiveLanes != nil {
		c.closeVanished(in.UUIDs, in.LiveLanes)
	}
}

// handleUploadsReported applies a host's list of pending uploads.
func (c *Core) handleUploadsReported(in msg.DriverUp) {
	if len(in.UUIDs) == 0 {
		return
	}
	node, _, _ := c.nodes.Locate(in.UUIDs[0])
	c.results.SetUploads(in.UUIDs[0], c.nodes.Name(node), in.Uploads)
	c.checkpoints.HandleUploadsReport(node, in.Uploads)
	if node != "" && slices.ContainsFunc(in.Uploads, func(u msg.PendingUpload) bool { return u.Problem != "" }) {
		c.probes.ScheduleStoreCheck(node)
	}
}

func (c *Core) listNodes(views []msg.NodeView) {
	c.nodes.SetAll(views)
	listed := make(map[string]bool, len(views))
	for _, v := range views {
		listed[v.ID] = true
		c.health.EndBackoff(v.ID) // Nomad is reachable again
		c.templateNodes.SetNode(v.ID, v.Properties)
	}
	for _, n := range slices.Clone(c.engine.Cluster().Nodes()) {
		if !listed[n.ID] {
			c.removeNode(n.ID)
		}
	}
}

func (c *Core) changeNode(v msg.NodeView) {
	if c.health.BackedOff(v.ID) != "" && c.nodes.MayHaveCapacity(v) {
		c.health.EndBackoff(v.ID)
	}
	c.nodes.Set(v)
	c.templateNodes.SetNode(v.ID, v.Properties)
}

func (c *Core) removeNode(id string) {
	c.templateNodes.SetNode(id, nil)
	if c.nodes.Remove(id) {
		c.stopper.dropNode(id)
	}
}

// unreported describes a node or lane that has not reported in this term, or returns "".
func (c *Core) unreported() string {
	if missing := c.nodes.Unreported(); missing != "" {
		return missing
	}
	for _, l := range c.lanes.All() { // a disconnected lane cannot take a gang
		if l.State() == gang.LaneIdle && l.Gang() == "" && !l.Connected() {
			return fmt.Sprintf("idle lane %s on %s", l.ID(), c.nodes.Name(l.Node()))
		}
	}
	return c.strays.Unreported()
}

// beginDeciding starts scheduling in this term: it submits the queue to the engine once the nodes have reported.
// Without that wait, a small gang could overtake a large one whose nodes report late, and a gang could get new lanes
// although idle ones exist.
func (c *Core) beginDeciding() {
	if c.restoredAt.IsZero() || c.step.Deciding() || !c.nodes.Listed() {
		return
	}
	if missing := c.unreported(); missing != "" {
		// Wait longer for a lane without a record, because its gang would otherwise run twice.
		if waited := c.step.Now().Sub(c.restoredAt); waited < nodeReportTimeout || waited < lanes.FailoverGrace && c.strays.Unreported() != "" {
			return
		}
		c.step.Log("warm-up timed out; scheduling without reports from all nodes", "after", c.step.Now().Sub(c.restoredAt), "missing", missing)
	}
	c.step.BeginDeciding()
	c.queue.EnqueueAll()
}

// endFailoverGrace stops waiting for nodes that have not reconnected. Gangs may then preempt others, even though the
// missing nodes may have idle GPUs.
func (c *Core) endFailoverGrace() {
	if !c.restoredAt.IsZero() && c.step.Now().Sub(c.restoredAt) >= lanes.FailoverGrace {
		c.nodes.EndFailoverGrace()
	}
}

// handleGPUFailure moves the gang that is using a failed GPU to other GPUs. The gang may still commit a checkpoint of a
// step that all of its ranks have completed.
func (c *Core) handleGPUFailure(gpu msg.GPUView) {
	l := c.lanes.Holder(gpu.UUID)
	if l == nil {
		return
	}
	c.lanes.HandleGPUFailure(l, checkpoints.GPUFailureGrace)
	if g := c.gangs.ActiveOfRun(l.Run()); g != nil { // an idle lane closes at the next tick
		c.checkpoints.HandleGPUFailure(g, l, fmt.Sprintf("GPU %d of member %d on %s failed: %s", gpu.Index, l.Member(), c.nodes.Name(l.Node()), gpu.Reason))
	}
}

// closeVanished closes the disconnected lanes that a node's driver plugin does not list as live,
// as after a reboot.
func (c *Core) closeVanished(uuids []string, live []gang.LaneID) {
	c.confirmLostWriters(uuids, live)
	for _, l := range c.lanes.Holding(uuids) {
		if l.AwaitsReconnect() && !c.strays.Listed() {
			continue // wait for Nomad, which may know a better reason, such as a drain; the plugin repeats its list
		}
		if l.Allocation() != "" && !l.Connected() && l.HeldExit() == nil && !slices.Contains(live, l.ID()) {
			c.lanes.Retire(l)
			c.pools.HandleLaneInterrupted(l)
			const why = "its processes are gone from the node"
			c.stopper.blameLoss(l, why)
			c.stopper.failLost(l, why)
			c.stopper.handleLaneClosed(l)
		}
	}
}

// requeueFromExcludedNode requeues the gangs that were about to start on a node that failed its self-check or is
// under disk pressure. It skips lanes whose keepers are already admitted, because their own gang may be filling the
// disk. blameDisk handles those.
func (c *Core) requeueFromExcludedNode(uuids []string, problem string) {
	for _, l := range c.lanes.Holding(uuids) {
		if l.State() == gang.LaneOpening && l.Allocation() == "" {
			c.stopper.failLane(l, failure.NodeExcluded, fmt.Sprintf("member %d could not start on %s: %s", l.Member(), c.nodes.Name(l.Node()), problem))
		}
	}
}
