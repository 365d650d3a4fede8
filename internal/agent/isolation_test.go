package agent

import (
	"testing"

	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/nomad"
	"github.com/gangd/gangd/internal/policy"
)

func TestDescribeAccess_FindsTenantsInputAsRoot(t *testing.T) {
	access := doctor.Access{VideoTemplates: []string{"video"}}
	access.Policy.Defaults.Templates = policy.Allowlist{"allowed", "gangd-check"}
	for _, c := range []struct {
		name     string
		template nomad.Template
		want     bool
	}{
		{"allowed", nomad.Template{}, true},
		{"video", nomad.Template{}, true},
		{"unreachable", nomad.Template{}, false},
		{"gangd-check", nomad.Template{}, false},
		{"allowed", nomad.Template{RunAsService: true}, false},
		{"allowed", nomad.Template{RunAsTenant: true}, false},
		{"allowed", nomad.Template{User: "root"}, false},
	} {
		if got := describeAccess(c.name, c.template, access).InputAsRoot; got != c.want {
			t.Errorf("%s %+v: got %t, want %t", c.name, c.template, got, c.want)
		}
	}
}
