package machine

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func TestMemoryLimit_AdviceNamesWhatTheUserCanRaise(t *testing.T) {
	open := &gang.OverridePolicy{Allow: []string{gang.OverrideMemory}}
	memory := gang.Need{MemoryMiB: 200}
	for name, c := range map[string]struct {
		policy    *gang.OverridePolicy
		overrides gang.Overrides
		want      string
	}{
		"gang sets memory":                 {open, gang.Overrides{Resources: memory}, "increase the gang's memory"},
		"gang uses the default memory":     {open, gang.Overrides{}, "increase the gang's memory"},
		"gang sets memory_max":             {open, gang.Overrides{MemoryMaxMiB: 200}, "increase the gang's memory_max"},
		"memory_max is not in effect":      {open, gang.Overrides{Resources: memory, MemoryMaxMiB: 400}, "increase the gang's memory"},
		"a Nomad job":                      {open, gang.Overrides{Jobspec: new(gang.Jobspec)}, "increase the job's resources.memory"},
		"no overrides":                     {nil, gang.Overrides{}, "an operator must increase the template's memory"},
		"overrides only for other tenants": {&gang.OverridePolicy{Allow: open.Allow, Tenants: []string{"b"}}, gang.Overrides{}, "the template's memory"},
	} {
		run := &linkpb.Run{Tenant: "a", Overrides: gang.Encode(c.overrides)}
		got := memoryLimit{bytes: 200 << 20, policy: c.policy}.advice(run)
		if !strings.Contains(got, "200MiB") || !strings.HasSuffix(got, c.want) {
			t.Errorf("%s: got %q, want the limit and %q", name, got, c.want)
		}
	}
}
