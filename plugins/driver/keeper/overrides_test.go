package keeper

import (
	"errors"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

func TestOverrideProgram(t *testing.T) {
	env := map[string]string{"A": "gang"}
	direct := lane.Config{Command: "/run", Args: []string{"x"}, Env: map[string]string{"A": "template"}, TaskDir: "/task"}
	launched := direct
	launched.Args, launched.LauncherLen = []string{"image", "python", "x"}, 2
	for name, c := range map[string]struct {
		cfg          lane.Config
		overrides    gang.Overrides
		argv, dir, a string
	}{
		"env":        {direct, gang.Overrides{Env: env}, "/run|x", "/task", "gang"},
		"args":       {direct, gang.Overrides{Args: []string{"a b", "$HOME"}}, "/run|a b|$HOME", "/task/" + filesDir, "template"},
		"empty args": {direct, gang.Overrides{Args: []string{}}, "/run", "/task/" + filesDir, "template"},
		"command":    {direct, gang.Overrides{Command: "/bin/sh"}, "/bin/sh", "/task/" + filesDir, "template"},
		"launcher":   {launched, gang.Overrides{Command: "own", Env: env}, "/run|image|own", "/task", "template"},
	} {
		p, err := overrideProgram(c.cfg, &c.overrides)
		if err != nil || strings.Join(p.argv, "|") != c.argv || p.dir != c.dir || p.env["A"] != c.a {
			t.Errorf("%s: got %+v, %v", name, p, err)
		}
	}
}

func TestKeeperRejectsForbiddenOverrides(t *testing.T) {
	run := &linkpb.Run{Tenant: "a", Overrides: gang.Encode(gang.Overrides{Args: []string{}})}
	open, user := &gang.OverridePolicy{Allow: []string{gang.OverrideArgs}}, &process.Credential{UID: 1, GID: 1}
	for name, r := range map[string]*ranks{
		"root":             {cfg: lane.Config{Overrides: open}, user: &process.Credential{GID: 1}},
		"root group":       {cfg: lane.Config{Overrides: open}, user: &process.Credential{UID: 1, GID: 1, Groups: []int{0}}},
		"opt-in withdrawn": {user: user},
	} {
		if err := r.applyOverrides(t.Context(), run); !errors.Is(err, machine.ErrInput) {
			t.Errorf("%s: got %v, want bad input", name, err)
		}
	}
	if _, err := (&ranks{cfg: lane.Config{Overrides: open}, user: user}).checkOverrides(run); err != nil {
		t.Errorf("an allowed override is rejected: %v", err)
	}
}
