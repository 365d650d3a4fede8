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
}
