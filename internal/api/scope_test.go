package api

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
)

func TestRoutes_ScopedTokensReachOnlyTheirAPI(t *testing.T) {
	videoAPI := regexp.MustCompile(`^/v1/((videos|models)(/.*)?|usage(/videos)?|webhooks/secret)$`)
	a := newSecuredAgentWith(t, Options{Videos: newFakeVideos(), Webhooks: newFakeVideos()})
	for i, scope := range []auth.Scope{auth.ScopeVideos, auth.ScopeGangs} {
		record, secret := auth.New(auth.Token{Role: auth.Tenant, Tenant: "acme", Scope: scope}, [auth.RandomBytes]byte{byte(100 + i)})
		a.gate.Set(append(a.records, record))
		for _, rt := range a.server.routeTable {
			if rt.Access == rest.Public {
				continue
			}
			allowed := rt.Access.Allows(auth.Tenant) && videoAPI.MatchString(rt.Path) == (scope == auth.ScopeVideos)
			if strings.HasPrefix(rt.Path, "/v1/webhooks") && !videoAPI.MatchString(rt.Path) {
				allowed = true // see TestWebhooks_ScopeCoversAllEvents
			}
			if rt.Path == "/v1/console/identity" {
				allowed = true
			}
			r := httptest.NewRequest(rt.Method, rt.Path, nil)
			r.Header.Set("Authorization", "Bearer "+secret)
			err := a.server.authorize(r, rt.Access, new(rest.RequestInfo))
			if allowed != (err == nil) || err != nil && problemOf(err).Status != http.StatusForbidden {
				t.Errorf("%s %s with scope %s: %v; want access within the scope, and 403 outside it", rt.Method, rt.Path, scope, err)
			}
		}
	}
}
