package api

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/gangd/gangd/internal/auth"
)

func TestRoutes_ScopedTokensReachOnlyTheirAPI(t *testing.T) {
	videoAPI := regexp.MustCompile(`^/v1/((videos|models|webhooks)(/.*)?|usage)$`)
	a := newGuardedWith(t, Options{Videos: newVideos()})
	for i, scope := range []auth.Scope{auth.ScopeVideos, auth.ScopeGangs} {
		record, secret := auth.New(auth.Token{Role: auth.Tenant, Tenant: "acme", Scope: scope}, [auth.RandomBytes]byte{byte(100 + i)})
		a.gate.Set(append(a.records, record))
		for _, rt := range a.server.table {
			if rt.access == anybody {
				continue
			}
			allowed := rt.access.may(auth.Tenant) && videoAPI.MatchString(rt.path) == (scope == auth.ScopeVideos)
			r := httptest.NewRequest(rt.method, rt.path, nil)
			r.Header.Set("Authorization", "Bearer "+secret)
			err := a.server.enter(r, rt.access, new(visit))
			if allowed != (err == nil) || err != nil && problemOf(err).status != http.StatusForbidden {
				t.Errorf("%s %s with scope %s: %v", rt.method, rt.path, scope, err)
			}
		}
	}
}
