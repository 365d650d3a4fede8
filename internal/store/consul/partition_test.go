package consul

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
)

// A client agent that is cut off from the servers still serves /v1/agent.
func TestTerm_EndsWhenOnlyTheLocalAgentResponds(t *testing.T) {
	t.Parallel()
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(consulAddr(t), "http://")})
	var partitioned atomic.Bool
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if partitioned.Load() && !strings.HasPrefix(r.URL.Path, "/v1/agent/") {
			http.Error(w, "No known Consul servers", http.StatusInternalServerError)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(agent.Close)
	term := campaign(t, openStore(t, agent.Listener.Addr().String(), "partitioned"))
	partitioned.Store(true)
	defer partitioned.Store(false)
	await(t, "the end of the term", term.Lost())
}
