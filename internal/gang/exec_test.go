package gang

import (
	"strings"
	"testing"
)

func TestExecLane_Check(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*ExecLane)
		remedy string
	}{
		"allowed":       {func(*ExecLane) {}, ""},
		"listed tenant": {func(l *ExecLane) { l.Policy.Tenants = []string{"acme"} }, ""},
		"other tenant":  {func(l *ExecLane) { l.Policy.Tenants = []string{"globex"} }, "override_tenants"},
		"no overrides":  {func(l *ExecLane) { l.Policy = nil }, "allow_overrides"},
		"only args":     {func(l *ExecLane) { l.Policy.Allow = []string{OverrideArgs} }, "allow_overrides"},
		"root":          {func(l *ExecLane) { l.Privileged = true }, "run_as"},
		"reusable":      {func(l *ExecLane) { l.SingleUse = false }, `reuse = "never"`},
		"video":         {func(l *ExecLane) { l.Video = true }, "video"},
	} {
		lane := ExecLane{Tenant: "acme", SingleUse: true, Policy: &OverridePolicy{Allow: []string{OverrideCommand}}}
		c.change(&lane)
		err := lane.Check()
		if (err != nil) != (c.remedy != "") || err != nil && !strings.Contains(err.Error(), c.remedy) {
			t.Errorf("%s: got %v, want remedy %q", name, err, c.remedy)
		}
	}
}
