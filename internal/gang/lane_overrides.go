package gang

import (
	"cmp"
	"slices"
)

// Overrides that change the lane's Nomad job or its container, rather than the command.
const (
	OverrideImage       = "image"
	OverrideCPU         = "cpu" // also allows the attribute cores
	OverrideMemory      = "memory"
	OverrideProcesses   = "processes"
	OverrideConstraints = "constraints"
	OverrideVolumes     = "volumes"
	OverridePorts       = "ports"
)

// OverrideNames are the values that a template's allow_overrides can list.
var OverrideNames = []string{
	OverrideCommand, OverrideArgs, OverrideEnv, OverrideFiles,
	OverrideImage, OverrideCPU, OverrideMemory, OverrideProcesses, OverrideConstraints, OverrideVolumes, OverridePorts,
}

// minMemberMiB is the least memory that Nomad accepts for a task.
const minMemberMiB = 10

// Need returns a member's resources: the gang's overrides where they are set, and otherwise the template's.
func (o *Overrides) Need(template Need) Need {
	if o == nil {
		return template
	}
	if o.Resources.CPUMHz > 0 || o.Resources.Cores > 0 {
		template.CPUMHz = o.Resources.CPUMHz
		template.Cores = o.Resources.Cores
	}
	template.MemoryMiB = cmp.Or(o.Resources.MemoryMiB, template.MemoryMiB)
	return template
}

// ScaleNeed raises a template's resources to at least perGPU for each of a member's GPUs. It does not raise the
// memory above the gang's memory_max.
func (o *Overrides) ScaleNeed(template, perGPU Need, gpus int) Need {
	memory := gpus * perGPU.MemoryMiB
	if o != nil && o.MemoryMaxMiB > 0 {
		memory = min(memory, o.MemoryMaxMiB)
	}
	template.CPUMHz = max(template.CPUMHz, gpus*perGPU.CPUMHz)
	template.MemoryMiB = max(template.MemoryMiB, memory)
	return template
}

func (o *Overrides) validateLane(f *fieldErrors) {
	switch r := o.Resources; {
	case r.CPUMHz < 0 || r.Cores < 0:
		f.addInvalid(OverrideCPU, "must not be negative")
	case r.CPUMHz > 0 && r.Cores > 0:
		f.addInvalid("cores", "cannot be combined with cpu: remove one of them")
	}
	if mib := o.Resources.MemoryMiB; mib != 0 && mib < minMemberMiB {
		f.addInvalid(OverrideMemory, "must be at least %dMiB", minMemberMiB)
	}
	if minMiB := max(minMemberMiB, o.Resources.MemoryMiB); o.MemoryMaxMiB != 0 && o.MemoryMaxMiB < minMiB {
		f.addInvalid("memory_max", "must be at least %dMiB, because it includes memory", minMiB)
	}
	if !slices.Contains([]string{"", "gpu", "node"}, o.Processes) {
		f.addInvalid(OverrideProcesses, `must be "gpu" or "node"`)
	}
	o.validateConstraints(f)
	o.validateVolumes(f)
	o.validatePorts(f)
}

// ChangesAllocation reports whether the overrides change resources, volumes or ports. Nomad could then reject the
// lane on a node on which the unchanged template would fit.
func (o *Overrides) ChangesAllocation() bool {
	return o != nil && (o.Resources != Need{} || len(o.Volumes)+len(o.Ports) > 0)
}
