package nomad

import (
	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// addNodeVariables has Nomad set the node properties that a translated job may refer to.
func addNodeVariables(task *api.Task) {
	if task.Env == nil {
		task.Env = make(map[string]string)
	}
	for property, variable := range taskconfig.NodeVariables {
		task.Env[variable] = "${" + property + "}"
	}
}
