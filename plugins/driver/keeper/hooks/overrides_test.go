package hooks

import (
	"errors"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

func TestOverrideProgram(t *testing.T) {
	env := map[string]string{"A": "gang"}
	direct := lane.Config{Command: "/run", Args: []string{"x"}, Env: map[string]string{"A": "template"}, TaskDir: "/task"}
	launched := direct
	project := make([]gang.Artifact, 1)
	launched.Args = []string{"image", "python", "x"}
	launched.LauncherLen = 2
	for name, c := range map[string]struct {
		cfg          lane.Config
		overrides    gang.Overrides
		argv, dir, a string
	}{
		"env":        {direct, gang.Overrides{Env: env}, "/run|x", "/task", "gang"},
		"args":       {direct, gang.Overrides{Args: []string{"a b", "$HOME"}}, "/run|a b|$HOME", "/task/" + taskdir.Files, "template"},
		"empty args": {direct, gang.Overrides{Args: []string{}}, "/run", "/task/" + taskdir.Files, "template"},
		"command":    {direct, gang.Overrides{Command: "/bin/sh"}, "/bin/sh", "/task/" + taskdir.Files, "template"},
		"project":    {direct, gang.Overrides{Project: project}, "/run|x", "/task/" + taskdir.Files, "template"},
		"in project": {direct, gang.Overrides{Project: project, WorkDir: "src"}, "/run|x", "/task/" + taskdir.Files + "/src", "template"},
		"elsewhere":  {direct, gang.Overrides{Project: project, WorkDir: "${NOMAD_TASK_DIR}/../../alloc/data"}, "/run|x", "/alloc/data", "template"},
		"launcher":   {launched, gang.Overrides{Command: "own", Env: env}, "/run|image|own", "/task", "template"},
	} {
		p, err := overrideProgram(c.cfg, &c.overrides)
		if err != nil || strings.Join(p.Argv, "|") != c.argv || p.Dir != c.dir || p.Env["A"] != c.a {
			t.Errorf("%s: got %+v, %v", name, p, err)
		}
	}
}

func TestOverrides_RejectsForbiddenOverrides(t *testing.T) {
	run := &linkpb.Run{Tenant: "a", Overrides: gang.Encode(gang.Overrides{Args: []string{}})}
	open := &gang.OverridePolicy{Allow: []string{gang.OverrideArgs}}
	user := &process.Credential{UID: 1, GID: 1}
	for name, d := range map[string]*launch.LaneDraft{
		"root":             {Lane: lane.Config{Overrides: open}, Task: taskdir.Dir{User: &process.Credential{GID: 1}}},
		"root group":       {Lane: lane.Config{Overrides: open}, Task: taskdir.Dir{User: &process.Credential{UID: 1, GID: 1, Groups: []int{0}}}},
		"opt-in withdrawn": {Task: taskdir.Dir{User: user}},
	} {
		if err := (Overrides{}).PrepareLane(t.Context(), machine.Prepare{For: run}, d); !errors.Is(err, machine.ErrInput) {
			t.Errorf("%s: got %v, want bad input", name, err)
		}
	}
	if _, err := checkOverrides(&launch.LaneDraft{Lane: lane.Config{Overrides: open}, Task: taskdir.Dir{User: user}}, run); err != nil {
		t.Errorf("an allowed override is rejected: %v", err)
	}
}
