package coordinator

import (
	"github.com/gangd/gangd/internal/coordinator/nodesets"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// shareNodes lets the members of a Nomad job share nodes if too few nodes are eligible for the job. With autoscaling
// pools, it counts the nodes that they can add. Without pools, it counts the nodes in service, or all known nodes if
// those are not enough.
func (ad *admitter) shareNodes(spec *gang.Spec, sets nodesets.Sets) error {
	if !spec.MayShareNodes() {
		return nil
	}
	fitsInService := func(s gang.Spec) bool { return ad.engine.FitsOn(&s, cluster.Usable, sets.Has) }
	fitsKnownNodes := func(s gang.Spec) bool { return ad.engine.FitsOn(&s, cluster.Total, sets.Has) }
	fitsPools := func(s gang.Spec) bool { _, err := ad.pools.Check(s); return err == nil }
	if poolGPUs, _ := ad.pools.LargestPoolNode(spec); poolGPUs > 0 {
		packMembers(spec, fitsPools)
	} else if ad.engine.Cluster().ExpectsNode(spec.GPU, sets.Has) && !fitsInService(*spec) {
		return step.ErrReconciling // the gang's shape is stored permanently, and the node that is still expected could change it
	} else if !packMembers(spec, fitsInService) && !packMembers(spec, fitsKnownNodes) && packMembers(spec, fitsPools) {
		return gang.NameRefused(spec.Name, ad.refuseUneven(spec, sets))
	}
	return nil
}

// refuseUneven refuses a job whose eligible nodes have enough GPUs, but cannot each hold an equal part of it. A job
// that simply lacks nodes waits, as in Nomad.
func (ad *admitter) refuseUneven(spec *gang.Spec, sets nodesets.Sets) error {
	if !ad.engine.FitsUnevenly(*spec, sets.Has) {
		return nil
	}
	return gang.Unschedulable.Refuse("gpus", "the nodes that the job may use have enough GPUs, but cannot each hold an equal part of its %d allocations: "+
		"change its count, resources or constraints", spec.Members())
}

// packMembers reports whether a gang fits. If it fits only when members share nodes, packMembers sets MembersPerNode
// to use the fewest nodes, because a gang that was spread over all the nodes would have to wait for every one of
// them.
func packMembers(spec *gang.Spec, fits func(gang.Spec) bool) bool {
	if fits(*spec) {
		return true
	}
	for s, nodes := *spec, 1; nodes < s.Members(); nodes++ {
		membersPerNode := (s.Members() + nodes - 1) / nodes
		if membersPerNode == s.MembersPerNode || membersPerNode*s.GPUsPerNode > cluster.MaxGPUsPerNode {
			continue
		}
		s.MembersPerNode = membersPerNode
		if fits(s) {
			*spec = s
			return true
		}
	}
	return false
}
