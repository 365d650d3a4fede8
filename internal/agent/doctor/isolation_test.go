package doctor

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestIsolation_Warnings(t *testing.T) {
	all := &gang.OverridePolicy{}
	one := &gang.OverridePolicy{Tenants: []string{"acme"}}
	type templates = map[string]TemplateAccess
	for want, facts := range map[string]Isolation{
		"":                      {Templates: templates{"custom": {Overrides: all}, "wan": {User: "wan"}}},
		"inputs as the Nomad":   {Templates: templates{"old": {InputAsRoot: true}}},
		"each other's files":    {Templates: templates{"open": {User: "nobody", Overrides: all}}},
		"gangs of wan":          {Templates: templates{"own": {User: "ml", Overrides: one}, "wan": {User: "ml"}}},
		"sees all processes":    {Templates: templates{"own": {User: "acme", Overrides: one}}},
		"read the blob store /": {PublicBlobDir: "/blob"},
	} {
		got := facts.Warnings()
		if want == "" && len(got) > 0 || want != "" && (len(got) != 1 || !strings.Contains(got[0].Problem, want)) {
			t.Errorf("got %v, want %q", got, want)
		}
	}
}
