package policy

import (
	"cmp"

	"github.com/gangd/gangd/internal/gang"
)

// DefaultMaxConstraintSets is the default of Tenant.MaxConstraintSets.
const DefaultMaxConstraintSets = 128

// assumedCoreMHz is the speed with which cores are converted to MHz until a node reports its own speed.
const assumedCoreMHz = 3000

// CheckResources limits the CPU and memory that a gang requests per GPU, so that it cannot starve a node's other
// GPUs. The template's own values are the operator's choice, and are not limited. The gang's GPUsPerNode must be set.
// coreMHz is the speed of the fastest core, or 0 if unknown.
func (r Rules) CheckResources(s *gang.Spec, coreMHz int) error {
	o := s.Overrides
	t := r.Tenant(s.Tenant)
	if o == nil || !Governs(s) {
		return nil
	}
	check := func(field string, requested, perGPU int, unit, setting string) error {
		if perGPU == 0 || requested <= perGPU*s.GPUsPerNode {
			return nil
		}
		return OverLimit.Refuse(field, "%d %s for a member with %d GPU(s) exceed the limit of %d %[2]s per GPU; request less, or %[5]s",
			requested, unit, s.GPUsPerNode, perGPU, Remedy(setting, "tenant", s.Tenant))
	}
	return cmp.Or(
		check("cpu", o.Resources.CPUMHz, t.MaxCPUPerGPU, "MHz", "max_cpu_per_gpu"),
		check("cores", o.Resources.Cores*cmp.Or(coreMHz, assumedCoreMHz), t.MaxCPUPerGPU, "MHz", "max_cpu_per_gpu"),
		check("memory", o.Resources.MemoryMiB, t.MaxMemoryPerGPU, "MiB", "max_memory_per_gpu"),
		check("memory_max", o.MemoryMaxMiB, t.MaxMemoryPerGPU, "MiB", "max_memory_per_gpu"),
	)
}
