package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/auth"
)

const authBlock = `auth { operator_token_file = "operator.token" }`

func TestNomadLogin_KeepsTheOrderOfMappings(t *testing.T) {
	got := agentWithBlocks(t, authBlock, `nomad_login {
  mapping {
    management = true
    role       = "operator"
  }
  mapping {
    nomad_role = "ml"
    tenant     = "acme"
    scope      = "gangs"
  }
}`).NomadLogin
	want := []auth.Mapping{{Management: true, Role: auth.Operator}, {NomadRole: "ml", Role: auth.Tenant, Tenant: "acme", Scope: auth.ScopeGangs}}
	if !slices.Equal(got.Mappings, want) || got.CacheTTL != defaultLoginCacheTTL {
		t.Errorf("got %+v", got)
	}
}

func TestNomadLogin_Invalid(t *testing.T) {
	mapping := func(attributes ...string) string {
		return authBlock + "\nnomad_login {\nmapping {\n" + strings.Join(attributes, "\n") + "\n}\n}"
	}
	for src, want := range map[string]string{
		"nomad_login {}":           "Missing auth block",
		mapping(`tenant = "acme"`): "exactly one",
		mapping(`tenant = "acme"`, `nomad_role = "a"`, `nomad_policy = "b"`):  "exactly one",
		mapping(`nomad_policy = "a"`):                                         "requires a valid tenant",
		mapping(`nomad_policy = "a"`, `role = "node"`):                        "must be one of",
		mapping(`nomad_policy = "a"`, `role = "operator"`, `scope = "gangs"`): "cannot have a scope",
	} {
		_, err := LoadAgent(writeFiles(t, map[string]string{"a.hcl": `blob { url = "file:///b" }` + "\n" + src}))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngot %v, want %q", src, err, want)
		}
	}
}
