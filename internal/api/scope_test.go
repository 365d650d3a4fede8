package api

import (
	"net/http"
	"regexp"
	"strings"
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
			status, body := a.call(t, secret, rt.method, strings.ReplaceAll(rt.path, "{id}", string(fresh)), bodyOf(rt))
			if (status != http.StatusForbidden) != allowed || status == http.StatusUnauthorized {
				t.Errorf("%s %s with scope %s: %d %s", rt.method, rt.path, scope, status, body)
			}
		}
	}
}
