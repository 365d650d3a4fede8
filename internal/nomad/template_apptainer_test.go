package nomad

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

func TestCheckTemplate_ApptainerVariables(t *testing.T) {
	const toVolumes = " with volume and volume_mount blocks"
	image := map[string]any{"image": "registry.example/wan:1"}
	gangsImage := map[string]any{"run_as": "tenant", "allow_overrides": []any{"image"}}
	launcher := map[string]any{"launcher": []any{"apptainer", "exec", "/images/wan.sif"}}
	for _, c := range []struct {
		config   map[string]any
		variable string
		want     string // empty if the template is valid
	}{
		{image, "APPTAINER_BIND", "replace APPTAINER_BIND" + toVolumes},
		{image, "SINGULARITY_BINDPATH", "replace SINGULARITY_BINDPATH" + toVolumes},
		{image, "APPTAINER_OVERLAY", "replace APPTAINER_OVERLAY" + toVolumes},
		{image, "APPTAINERENV_HF_HOME", "rename APPTAINERENV_HF_HOME to HF_HOME in env"},
		{image, "SINGULARITYENV_HF_HOME", "rename SINGULARITYENV_HF_HOME to HF_HOME in env"},
		{gangsImage, "APPTAINER_BIND", ""}, // the driver rejects only the gangs that set an image
		{image, "APPTAINER_NO_MOUNT", ""},
		{launcher, "APPTAINER_BIND", ""},
		{nil, "APPTAINERENV_HF_HOME", ""},
	} {
		for _, block := range []string{"task", "config"} {
			job := gangTemplate()
			task := job.TaskGroups[0].Tasks[0]
			task.Config = map[string]any{"command": "train", "protocol": "none"}
			maps.Copy(task.Config, c.config)
			if block == "task" {
				task.Env = map[string]string{c.variable: "/data"}
			} else {
				task.Config["env"] = map[string]any{c.variable: "/data"}
			}
			err := checkTemplate(job, Driver)
			if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%v with %s in the %s's env: got %v, want %q", c.config, c.variable, block, err, c.want)
			}
		}
	}
}

// The template causes the error, so the error must not count against the node.
func TestTaskEvent_ApptainerVariablesRejectTheTemplate(t *testing.T) {
	refusal := "env: " + taskconfig.ImageEnvProblem(map[string]string{"APPTAINER_BIND": "/data"})
	for message, want := range map[string]bool{refusal: true, "no space left on device": false} {
		event := taskEvent{Type: api.TaskDriverFailure, DisplayMessage: message}
		if got := event.rejectsTemplate(); got != want {
			t.Errorf("%s: rejectsTemplate = %t, want the opposite", message, got)
		}
	}
}
