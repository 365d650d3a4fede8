package gang

import (
	"maps"
	"slices"
)

// FieldMembersPerNode is the attribute that lets members share a node. Each still has a lane of its own.
const FieldMembersPerNode = "members_per_node"

// Sharing returns the number of members on each node. The last node may have fewer.
func (s *Spec) Sharing() int { return max(1, min(s.MembersPerNode, s.Members())) }

// NodeCount returns the number of nodes at the preferred size.
func (s *Spec) NodeCount() int { return (s.Members() + s.Sharing() - 1) / s.Sharing() }

// NodeNeed returns the CPU and memory of the members on one node.
func (s *Spec) NodeNeed() Need {
	n := s.MemberNeed
	members := s.Sharing()
	return Need{CPUMHz: members * n.CPUMHz, Cores: members * n.Cores, MemoryMiB: members * n.MemoryMiB}
}

// SplitNodes divides the GPUs that were chosen on each node among the members, and drops any that remain.
func (s *Spec) SplitNodes(nodes Placement) (members Placement) {
	if s.Sharing() == 1 {
		return nodes
	}
	for _, n := range nodes {
		for gpus := range slices.Chunk(n.GPUs, s.GPUsPerNode) {
			members = append(members, Member{Node: n.Node, GPUs: gpus})
		}
	}
	return members[:min(len(members), s.Members())]
}

// MayShareNodes reports whether the leader may choose MembersPerNode when it accepts the gang.
func (s *Spec) MayShareNodes() bool {
	o := s.Overrides
	return s.MembersPerNode == 0 && o != nil && o.Jobspec != nil && o.Jobspec.ShareNodes && s.sharingConflict() == ""
}

// sharingConflict names a setting that needs a node for each member, or returns "".
func (s *Spec) sharingConflict() string {
	switch {
	case len(s.Elastic) > 0:
		return "elastic"
	case s.Topology.Segment > 0:
		return "topology.segment"
	case len(s.Nodes) > 0:
		return "nodes"
	case s.Overrides.HasExclusiveVolume():
		return "a volume with the access_mode " + AccessSingleWriter
	case s.Overrides != nil && slices.ContainsFunc(slices.Collect(maps.Values(s.Overrides.Ports)), func(port int) bool { return port != 0 }):
		return "a static port"
	}
	return ""
}

func (s *Spec) validateSharing(f *fieldErrors) {
	switch {
	case s.MembersPerNode <= 1:
	case s.GPUsPerNode == 0:
		f.addInvalid(FieldMembersPerNode, "requires gpus_per_node, the number of GPUs of each member")
	case s.sharingConflict() != "":
		f.addInvalid(FieldMembersPerNode, "cannot be combined with %s: remove one of them", s.sharingConflict())
	}
}
