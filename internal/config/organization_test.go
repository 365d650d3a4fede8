package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/scheduler"
)

func TestOrganization_Read(t *testing.T) {
	const blocks = `
tenant "a" {
  organization = "acme"
  guaranteed   = 8
}
organization "acme" {
  weight     = 2
  guaranteed = 8
  max_gpus   = 16
}
organization "zeta" {}
`
	want := []scheduler.Organization{{Name: "acme", Weight: 2, Guaranteed: 8, MaxGPUs: 16}, {Name: "zeta", Weight: 1}}
	for format, rules := range rulesByFormat(t, blocks) {
		if !slices.Equal(rules.Organizations, want) || rules.Tenants[0].Organization != "acme" {
			t.Errorf("%s: got %+v and %+v", format, rules.Organizations, rules.Tenants)
		}
	}
}

func TestOrganization_Invalid(t *testing.T) {
	const member = "tenant \"a\" {\n organization = \"acme\"\n guaranteed = 8\n}\n"
	for blocks, want := range map[string]string{
		member:                            `Unknown organization "acme"; declare it`,
		member + `organization "acne" {}`: `Unknown organization "acme"; available: acne.`,
		member + `organization "acme" { guaranteed = 4 }`:           "its tenants are guaranteed 8 in total",
		"organization \"o\" {\n guaranteed = 8\n max_gpus = 4\n}\n": "its max_gpus is 4",
		"organization \"o\" {}\norganization \"o\" {}\n":            "Duplicate organization",
	} {
		if _, err := ParseScenario("s.hcl", []byte(oneNodeCluster+blocks)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngot %v, want %q", blocks, err, want)
		}
	}
}

func TestOrganization_Reloads(t *testing.T) {
	running := agentWithBlocks(t, `organization "x" {}`, `tenant "a" { organization = "x" }`)
	got, err := PlanReload(running, agentWithBlocks(t, `organization "y" {}`, `tenant "a" { organization = "y" }`))
	if err != nil || !slices.Equal(got.Applied, []string{"organization", "tenant"}) {
		t.Errorf("got %v, %v", got.Applied, err)
	}
}
