package view

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Nodes returns the status of all nodes, or only of those with the given names or IDs.
func (v *Reader) Nodes(only ...string) []client.NodeStatus {
	nodes := v.src.Engine.Cluster().Nodes()
	out := make([]client.NodeStatus, 0, cmp.Or(len(only), len(nodes)))
	parking := v.parkingByNode()
	for _, n := range nodes {
		if len(only) > 0 && !slices.Contains(only, n.ID) && !slices.Contains(only, n.Name) {
			continue
		}
		s := client.NodeStatus{
			ID: n.ID, Name: n.Name, Domains: n.Domains, State: string(n.State), Why: n.Why,
			Free: n.Free().Count(), HeartbeatAgeMillis: -1, Parking: parking[n.ID], ReservedFor: v.src.Engine.ReservedFor(n),
		}
		if n.Capacity != (cluster.Resources{}) {
			s.Resources = v.nodeResources(n)
		}
		s.FailedCheck = string(v.src.Nodes.FailedCheck(n))
		s.Fabric = v.src.Engine.Cluster().DomainPath(n, v.src.Rules.Require)
		plugin, ahead := v.src.Nodes.Plugin(n.ID)
		s.Plugin = plugin
		s.ClockAheadMillis = ahead.Milliseconds()
		s.Versions = v.src.Nodes.Versions(n.ID)
		s.GPUs = make([]client.GPUStatus, 0, len(n.GPUs))
		for _, g := range n.GPUs {
			gs := client.GPUStatus{
				Index: g.Index, UUID: g.UUID, Model: g.Model, MemoryMiB: g.MemoryMiB, Island: g.Island, NUMA: g.NUMA,
				Healthy: g.Healthy, Reason: g.Reason, Job: g.Job, Faults: g.Faults, AwaitsCheck: v.src.Checks.Checkable(g),
			}
			if l := v.src.Lanes.Holder(g.UUID); l != nil {
				gs.Gang = string(l.Gang())
				gs.Lane = string(l.ID())
			}
			s.GPUs = append(s.GPUs, gs)
		}
		v.describeNodeGPUs(n, &s)
		out = append(out, s)
	}
	return out
}

// nodeResources describes a node's CPU and memory. The engine counts only what gangs need, so this adds what their
// lanes have taken for parking.
func (v *Reader) nodeResources(n *cluster.Node) *client.NodeResources {
	free := n.Remaining(cluster.Free)
	var warm cluster.Resources
	for _, gpu := range n.GPUs {
		l := v.src.Lanes.Holder(gpu.UUID)
		if l == nil || l.UUIDs()[0] != gpu.UUID { // count each lane once
			continue
		}
		if g := v.src.Gangs.Get(l.Gang()); g != nil {
			free.MemoryMiB -= max(0, l.Need().MemoryMiB-g.Spec().MemberNeed.MemoryMiB)
		} else if l.State() == gang.LaneIdle {
			warm = warm.Plus(n.Cost(l.Need()))
		}
	}
	// A gang can be given an idle lane's share before that lane has closed.
	warm.CPUMHz = min(warm.CPUMHz, max(0, free.CPUMHz))
	warm.MemoryMiB = min(warm.MemoryMiB, max(0, free.MemoryMiB))
	return &client.NodeResources{
		Capacity:  client.Resources(n.Capacity),
		OtherJobs: client.Resources(n.Foreign),
		Free:      client.Resources(free),
		Warm:      client.Resources(warm),
	}
}

// Quarantines lists the quarantined GPUs, newest first.
func (v *Reader) Quarantines() []ganginfo.QuarantineStatus {
	out := []ganginfo.QuarantineStatus{}
	for _, q := range v.src.Health.Quarantines() {
		s := ganginfo.QuarantineStatus{Quarantine: q}
		s.NodeID, s.Node, s.Index = v.src.Nodes.Locate(q.UUID)
		out = append(out, s)
	}
	return out
}

// NotOwned checks that a lane and GPUs belong to a node, which is given by name or ID. It describes the first
// mismatch, or returns "". It also compares the node names in the lanes' records, because just after a failover only
// those are known.
func (v *Reader) NotOwned(node string, lane gang.LaneID, uuids []string) string {
	isNode := func(id, name string) bool { return node == id || node == name || node == v.src.Nodes.Name(id) }
	if l := v.src.Lanes.Get(lane); l != nil && !isNode(l.Node(), l.NodeName()) {
		return fmt.Sprintf("lane %s is on %s", lane, v.src.Nodes.Name(l.Node()))
	}
	for _, u := range uuids {
		if owners := v.src.Nodes.NodesWithGPU(u); len(owners) > 0 && !slices.ContainsFunc(owners, func(id string) bool { return isNode(id, id) }) {
			return fmt.Sprintf("GPU %s belongs to %s", u, v.src.Nodes.Name(owners[0]))
		}
		if l := v.src.Lanes.Holder(u); l != nil && !isNode(l.Node(), l.NodeName()) {
			return fmt.Sprintf("GPU %s belongs to %s", u, v.src.Nodes.Name(l.Node()))
		}
	}
	return ""
}
