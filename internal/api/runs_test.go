package api

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// fakeRuns has one gang for each of two tenants.
type fakeRuns struct{}

func (fakeRuns) Delete(_ context.Context, id gang.ID, tenant string) error {
	owner := map[gang.ID]string{ourGang: "acme", theirGang: "other"}[id]
	if owner == "" || tenant != "" && tenant != owner {
		return fmt.Errorf("look up %s: %w", id, gang.ErrNotFound)
	}
	return nil
}

func (fakeRuns) StoredBytes(context.Context) (map[string]int64, error) {
	return map[string]int64{"acme": 1, "other": 2}, nil
}

func TestDelete_IsConfinedToTheTenant(t *testing.T) {
	a := newSecuredAgent(t)
	request := fmt.Sprintf(`{"ids": [%q, %q, %q]}`, ourGang, theirGang, missingGang)
	for token, deleted := range map[string]int{a.acme: 1, a.operator: 2} {
		status, body := a.call(t, token, "POST", "/v1/gangs/delete", request)
		if status != 200 || strings.Count(body, `"deleted":true`) != deleted || strings.Count(body, `"error":"no such gang"`) != 3-deleted {
			t.Errorf("response = %d %s, want only the caller's gangs deleted, and the others not found", status, body)
		}
	}
}

func TestStorageUsage_IsConfinedToTheTenant(t *testing.T) {
	a := newSecuredAgent(t)
	for _, c := range []struct {
		token, query string
		status       int
		want         string
	}{
		{a.acme, "", 200, `[{"tenant":"acme","bytes":1}]`},
		{a.acme, "?tenant=other", 403, "only its own"},
		{a.operator, "", 200, `[{"tenant":"acme","bytes":1},{"tenant":"other","bytes":2}]`},
		{a.operator, "?tenant=other", 200, `[{"tenant":"other","bytes":2}]`},
	} {
		if status, body := a.call(t, c.token, "GET", "/v1/usage/storage"+c.query, ""); status != c.status || !strings.Contains(body, c.want) {
			t.Errorf("%q: %d %s", c.query, status, body)
		}
	}
}
