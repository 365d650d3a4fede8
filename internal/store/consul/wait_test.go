package consul

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"
)

// Some Consul 1.22 releases end every response after 30 s (hashicorp/consul#23182).
func TestBlockingQueries_EndBeforeTheWriteTimeout(t *testing.T) {
	t.Parallel()
	const writeTimeout = 30 * time.Second
	campaign(t, openStore(t, consulAddr(t), "leader"))
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: consulAddr(t)})
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) {} // ignore errors, because the test cancels the queries
	blocked := make(chan string, 1000)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if query := r.URL.Query(); query.Has("index") {
			// Consul adds up to a sixteenth to the wait time, which is five minutes by default.
			if wait, err := time.ParseDuration(query.Get("wait")); err != nil || wait+wait/16 >= writeTimeout {
				t.Errorf("%s can outlast %s", r.URL, writeTimeout)
			}
			blocked <- strings.TrimPrefix(r.URL.Path, "/v1/kv/"+prefixOf(t))
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	s := openStore(t, server.Listener.Addr().String(), "follower")
	ctx, cancel := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	defer loops.Wait()
	defer cancel()
	loops.Go(func() { s.Campaign(ctx) })
	loops.Go(func() { s.Follow(ctx, "tokens/", func([]KV) {}) })
	loops.Go(func() { NewMirror(s, nil, "gangs/").Follow(ctx) })
	for missing := map[string]bool{leaderKey: true, "tokens/": true, headKey: true}; len(missing) > 0; {
		delete(missing, await(t, "a blocking query", blocked))
	}
}
