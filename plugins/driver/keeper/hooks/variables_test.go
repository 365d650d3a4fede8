package hooks

import (
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestMarkVariables_InsertsOnlyWhatTheCommandCouldRead(t *testing.T) {
	for _, c := range []struct {
		command, variable string
		launcherLen       int
		want              string
	}{
		{"own", "TOKEN", 0, "value"},
		{"", "TOKEN", 0, "refused"},
		{"own", "TOKEN", 1, "refused"},
		{"own", "UNSET", 1, ""},
	} {
		d := &launch.LaneDraft{Lane: lane.Config{Env: map[string]string{"TOKEN": "value"}, LauncherLen: c.launcherLen}}
		o := &gang.Overrides{Command: c.command, Args: []string{taskconfig.InheritedReference(c.variable, true)}, Jobspec: &gang.Jobspec{Interpolated: true}}
		got := "refused"
		if markVariables(d, o) == nil {
			got = o.Args[0]
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
