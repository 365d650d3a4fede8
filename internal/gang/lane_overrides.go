package gang

import (
	"cmp"
	"slices"
)

// Overrides that change the lane's Nomad job or its container, rather than the command.
const (
	OverrideImage       = "image"
	OverrideCPU         = "cpu" // also governs cores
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

// ScaleNeed raises a template's resources to its amounts per GPU. Memory grows only up to the gang's memory_max.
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
		f.invalid(OverrideCPU, "must not be negative")
	case r.CPUMHz > 0 && r.Cores > 0:
		f.invalid("cores", "cannot be combined with cpu: remove one of them")
	}
	if mib := o.Resources.MemoryMiB; mib != 0 && mib < minMemberMiB {
		f.invalid(OverrideMemory, "must be at least %dMiB", minMemberMiB)
	}
	if least := max(minMemberMiB, o.Resources.MemoryMiB); o.MemoryMaxMiB != 0 && o.MemoryMaxMiB < least {
		f.invalid("memory_max", "must be at least %dMiB, because it includes memory", least)
	}
	if !slices.Contains([]string{"", "gpu", "node"}, o.Processes) {
		f.invalid(OverrideProcesses, `must be "gpu" or "node"`)
	}
	o.validateConstraints(f)
	o.validateVolumes(f)
	o.validatePorts(f)
}

// ChangesAllocation reports whether Nomad could reject the gang's lane on a node that has room for its template's.
func (o *Overrides) ChangesAllocation() bool {
	return o != nil && (o.Resources != Need{} || len(o.Volumes)+len(o.Ports) > 0)
}
