package api

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

const (
	appOrigin   = "https://app.example"
	otherOrigin = "https://other.example"
	allowOrigin = "Access-Control-Allow-Origin"
)

// serveVideos starts an agent and returns its URL. If leader is not empty, the agent is a follower that forwards to
// it. gate may be nil.
func serveVideos(t *testing.T, service *fakeVideos, gate Gate, leader string) string {
	t.Helper()
	server, err := New(Options{
		Scheduler: &fakeScheduler{isFollower: leader != "", leader: leader}, Videos: service, Webhooks: service, Gate: gate,
		Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	ts := httptest.NewServer(server.Handler())
	t.Cleanup(ts.Close)
	return ts.URL
}

func preflight(t *testing.T, origin, method, url string) *http.Response {
	t.Helper()
	response, _ := call(t, "OPTIONS", url, "", "", "Origin", origin, "Access-Control-Request-Method", method,
		"Access-Control-Request-Headers", "authorization,content-type,idempotency-key,last-event-id,range,x-stainless-lang,x-stainless-retry-count")
	return response
}

func TestCORS_CoversOnlyVideoRoutes(t *testing.T) {
	s := newVideoAgent(t)
	if got := preflight(t, appOrigin, "POST", s.url+"/v1/videos"); got.StatusCode != 405 || got.Header.Get(allowOrigin) != "" {
		t.Errorf("preflight without configured origins = %s %v, want 405 without CORS headers", got.Status, got.Header)
	}
	s.configure(video.Serving{Origins: []string{appOrigin}})
	for _, rt := range s.server.routeTable {
		want := strings.HasPrefix(rt.Path, "/v1/videos") || strings.HasPrefix(rt.Path, "/v1/models") || rt.Path == "/v1/usage" || rt.Path == "/v1/usage/videos"
		url := s.url + strings.NewReplacer("{", "", "}", "").Replace(rt.Path)
		got := preflight(t, appOrigin, rt.Method, url)
		if allowed := got.Header.Get(allowOrigin) == appOrigin; allowed != want || allowed && (got.StatusCode != 204 || !strings.Contains(got.Header.Get("Access-Control-Allow-Headers"), "x-stainless-lang")) {
			t.Errorf("preflight for %s %s = %s %v, want it allowed exactly on video routes", rt.Method, rt.Path, got.Status, got.Header)
		}
		if got := preflight(t, otherOrigin, rt.Method, url); got.Header.Get(allowOrigin) != "" {
			t.Errorf("%s %s is open to an unlisted origin", rt.Method, rt.Path)
		}
	}
	s.configure(video.Serving{Origins: []string{video.AnyOrigin}})
	if got := preflight(t, otherOrigin, "POST", s.url+"/v1/videos"); got.Header.Get(allowOrigin) != otherOrigin || got.Header.Get("Access-Control-Allow-Credentials") != "" {
		t.Errorf("headers with the wildcard = %v, want the origin allowed without credentials", got.Header)
	}
}

func TestCORS_EveryResponseHasTheHeadersOnce(t *testing.T) {
	s := newVideoAgent(t)
	s.configure(video.Serving{Origins: []string{appOrigin}})
	s.setState(t, s.ourVideo, video.Succeeded, nil)
	for agent, url := range map[string]string{"leader": s.url, "follower": serveVideos(t, s.fakeVideos, s.gate, s.url)} {
		for _, c := range []struct {
			method, path, body, token string
			fail                      error
			want                      int
		}{
			{"POST", "/v1/videos", `{"prompt": "a boat"}`, s.acme, nil, 200},
			{"GET", "/v1/videos/" + string(s.ourVideo) + "/content", "", s.acme, nil, 200},
			{"GET", "/v1/videos/" + string(s.ourVideo) + "/events", "", s.acme, nil, 200},
			{"GET", "/v1/models", "", "unknown", nil, 401},
			{"POST", "/v1/videos", `{"prompt": "a boat"}`, s.acme, gang.ErrOverloaded, 429},
			{"POST", "/v1/videos", `{"prompt": "a boat"}`, s.acme, gang.ErrNotLeading, 503},
		} {
			s.fakeVideos.fail = c.fail
			got, _ := call(t, c.method, url+c.path, "application/json", c.body, "Origin", appOrigin, "Authorization", "Bearer "+c.token)
			exposed := got.Header.Values("Access-Control-Expose-Headers")
			if got.StatusCode != c.want || !slices.Equal(got.Header.Values(allowOrigin), []string{appOrigin}) || !slices.Equal(got.Header.Values("Vary"), []string{"Origin"}) ||
				len(exposed) != 1 || !strings.Contains(exposed[0], "Retry-After") {
				t.Errorf("%s, %s %s: %s %v, want each CORS header once", agent, c.method, c.path, got.Status, got.Header)
			}
		}
	}
}

func TestCORS_WithoutAuthentication(t *testing.T) {
	service := newFakeVideos()
	service.configure(video.Serving{Origins: []string{appOrigin, video.AnyOrigin}})
	leader := serveVideos(t, service, nil, "")
	for _, url := range []string{leader, serveVideos(t, service, nil, leader)} {
		for _, c := range []struct {
			origin, path string
			want         int
		}{
			{appOrigin, "/v1/videos", 200}, {otherOrigin, "/v1/videos", 403},
			{appOrigin, "/v1/gangs", 403}, {appOrigin, "/v1/tokens", 403}, {appOrigin, "/v1/webhooks", 403},
		} {
			got, body := call(t, "POST", url+c.path, "application/json", `{"prompt": "a boat"}`, "Origin", c.origin, "Sec-Fetch-Site", "cross-site")
			if got.StatusCode != c.want || (got.Header.Get(allowOrigin) != "") != (c.want == 200) {
				t.Errorf("%s from %s: %s %v %s", c.path, c.origin, got.Status, got.Header, body)
			}
		}
		if got, _ := call(t, "GET", url+"/v1/videos", "", "", "Origin", otherOrigin); got.Header.Get(allowOrigin) != "" {
			t.Error("the wildcard lets any page read the videos")
		}
	}
}
