package api

import (
	"context"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/fleet/catalog"
)

// haltedRegistry has one model, whose rollout has halted.
type haltedRegistry struct{ ModelRegistry }

func (haltedRegistry) Imports() []catalog.Import { return nil }

func (haltedRegistry) List(context.Context) ([]catalog.Model, error) {
	return []catalog.Model{{Name: "wan", Current: "aaaa", Rollout: catalog.Rollout{Digest: "bbbb", Phase: catalog.Halted, Reason: "a private error"}}}, nil
}

func (haltedRegistry) Compare(context.Context, catalog.Model) (*catalog.Comparison, error) {
	return &catalog.Comparison{Current: catalog.Results{Succeeded: 4711}}, nil
}

func TestRollout_TenantsSeeNeitherResultsNorReason(t *testing.T) {
	a := newSecuredAgentWith(t, Options{Models: haltedRegistry{}})
	for role, secret := range map[string]string{"tenant": a.acme, "viewer": a.newViewerSecret(), "operator": a.operator} {
		_, body := a.call(t, secret, "GET", "/v1/registry/models", "")
		for part, want := range map[string]bool{`"phase":"halted"`: true, "a private error": role != "tenant", `"requests":4711`: role != "tenant"} {
			if strings.Contains(body, part) != want {
				t.Errorf("the %s's list has %s: %t, want %t: %s", role, part, !want, want, body)
			}
		}
	}
}
