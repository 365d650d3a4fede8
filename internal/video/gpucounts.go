package video

import (
	"cmp"
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// GPUCounts lists the numbers of GPUs with which the model was measured, in ascending order.
func (m *Model) GPUCounts() []int {
	var counts []int
	for _, measured := range m.Measured {
		counts = slices.AppendSeq(counts, maps.Keys(measured.Took))
	}
	slices.Sort(counts)
	return slices.Compact(counts)
}

// GangsByCount returns a gang spec for each of GPUCounts. Each has only the fields that decide whether it can run.
func (m *Model) GangsByCount(tenant, tier string) []gang.Spec {
	var specs []gang.Spec
	for _, gpus := range m.GPUCounts() {
		spec := m.gangOfSize(tier, gpus)
		spec.Tenant = tenant
		specs = append(specs, spec)
	}
	return specs
}

// gangOfSize returns the part of a video's gang that does not depend on its request.
func (m *Model) gangOfSize(tier string, gpus int) gang.Spec {
	return gang.Spec{
		Template:     m.Template,
		Model:        m.Weights,
		Tier:         tier,
		GPUs:         gpus,
		GPUsPerNode:  min(m.GPUsPerNode, gpus),
		GPU:          m.GPU,
		GPUMemoryMiB: m.GPUMemoryMiB,
		Topology:     gang.Topology{Require: m.Require},
		InfraRetries: infraRetries,
		Checkpoint:   m.Checkpoint,
		Reuse:        cmp.Or(m.Reuse, gang.ReuseAny),
		Timeouts:     m.Timeouts,
	}
}

// cannotRunError returns the refusal of a request for which the scheduler refuses even the model's smallest gang. It
// omits the scheduler's own reason, which can describe the cluster. Only `gangd doctor` shows that reason.
func (m *Model) cannotRunError(smallest gang.SizeRefusal) error {
	obstacle := "this service cannot give to one video"
	if smallest.Reason.Code == gang.OverQuota {
		obstacle = "exceeds your quota"
	}
	return gang.RefuseField("model", "%s needs a GPU count of at least %d, which %s: contact the operator", m.Name, smallest.GPUs, obstacle)
}
