package config

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/scheduler"
)

func TestAmended_ChangesOnlyTheNamedSettings(t *testing.T) {
	base, err := ParseScenario("cluster.hcl", []byte(`
cluster {
  node "n" {}
}
organization "research" { weight = 2 }
tenant "lab" {
  organization = "research"
  max_gpus     = 16
}`))
	if err != nil {
		t.Fatal(err)
	}
	got, err := base.Amended("change.hcl", []byte(`
tenant "lab" { guaranteed = 8 }
tenant "new" { organization = "research" }
node "b" { gpu = "B200-180GB" }`))
	if err != nil {
		t.Fatal(err)
	}
	want := scheduler.Tenant{Name: "lab", Weight: 1, Guaranteed: 8, MaxGPUs: 16, Organization: "research"}
	if len(got.Rules.Tenants) != 2 || got.Rules.Tenants[0] != want || len(got.Nodes) != 2 {
		t.Errorf("got the tenants %+v and %d nodes", got.Rules.Tenants, len(got.Nodes))
	}
	if base.Rules.Tenants[0].Guaranteed != 0 || len(base.Nodes) != 1 {
		t.Errorf("the original has changed: %+v", base)
	}
	if _, err := base.Amended("change.hcl", []byte(`tenant "lab" { organization = "none" }`)); err == nil || !strings.Contains(err.Error(), "available: research") {
		t.Errorf("an unknown organization gave %v", err)
	}
}
