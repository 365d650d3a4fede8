package nomad

import (
	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

// applyOverrides changes a lane's group as its gang requests. Such a lane serves only that gang.
// Nomad interpolates the job with the lane's identity, so no unvalidated text of a tenant may enter it.
func applyOverrides(group *api.TaskGroup, o *gang.Overrides) {
	if o == nil {
		return
	}
	task := group.Tasks[0]
	if o.Image != "" {
		task.Config["image"] = o.Image
	}
	if o.Processes != "" {
		task.Config["processes"] = o.Processes
	}
	overrideResources(task.Resources, o)
}

func overrideResources(r *api.Resources, o *gang.Overrides) {
	n := o.Need(need(r))
	if o.Resources.CPUMHz > 0 || o.Resources.Cores > 0 {
		r.CPU, r.Cores = new(n.CPUMHz), new(n.Cores)
	}
	if o.Resources.CPUMHz > 0 {
		r.NUMA = nil // it requires cores
	}
	if o.Resources.MemoryMiB > 0 {
		r.MemoryMB, r.MemoryMaxMB = new(n.MemoryMiB), nil
	}
	if o.MemoryMaxMiB > 0 {
		r.MemoryMaxMB = new(max(o.MemoryMaxMiB, n.MemoryMiB)) // the template's memory may have grown
	}
}
