package nomad

import (
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// addNodeVariables makes Nomad set environment variables for the node properties that a translated job may refer to.
func addNodeVariables(task *api.Task) {
	if task.Env == nil {
		task.Env = make(map[string]string)
	}
	for property, variable := range taskconfig.NodeVariables {
		task.Env[variable] = "${" + property + "}"
	}
}

// setKillTimeout applies a job's kill_timeout, whether gangd or Nomad stops the lane.
func setKillTimeout(task *api.Task, timeout time.Duration) {
	if timeout == 0 {
		return
	}
	settings, _ := taskconfig.Parse(task.Config)
	timeout = min(timeout, max(settings.KillGrace, gang.MaxKillTimeout))
	task.Config["kill_grace"] = timeout.String()
	task.KillTimeout = new(max(timeout, value(task.KillTimeout)))
}
