package nomad

import (
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// The Raft index of a new server passes 100 during this test. From there on, page tokens sort differently as text
// than as numbers.
func TestLists_CompleteWhenRaftIndexesDifferInLength(t *testing.T) {
	server, err := newAgent(false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.remove)
	direct := openClient(t, server)
	const jobs = 45
	for i := range jobs {
		job := newTemplate(gang.LaneJobID("t", "n", gang.LaneID(fmt.Sprint(i))), "true")
		job.ParameterizedJob = nil
		if _, _, err := direct.api.Jobs().Register(job, nil); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "all jobs are blocked", func() bool {
		blocked, _, err := direct.blockedChildren(t.Context())
		return err == nil && len(blocked) == jobs
	})

	target, err := url.Parse(server.addr)
	if err != nil {
		t.Fatal(err)
	}
	smallPages := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		if q := r.Out.URL.Query(); q.Has("per_page") {
			if r.In.URL.Path == "/v1/allocations" {
				t.Error("allocations are paged, although their page tokens are as unreliable as those of evaluations")
			}
			q.Set("per_page", "2")
			r.Out.URL.RawQuery = q.Encode()
		}
	}})
	defer smallPages.Close()
	c := openClient(t, &agent{addr: smallPages.URL})
	if blocked, _, err := c.blockedChildren(t.Context()); err != nil || len(blocked) != jobs {
		t.Fatalf("listed %d of %d blocked jobs, error %v", len(blocked), jobs, err)
	}
	if all, err := c.Snapshot(t.Context()); err != nil || len(all.Lanes) != jobs {
		t.Errorf("listed %d of %d lanes, error %v", len(all.Lanes), jobs, err)
	}
}
