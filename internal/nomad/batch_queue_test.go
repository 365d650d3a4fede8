package nomad

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

const queuedPool = "queued"

// queueStandIn is a proxy that adds two features to a real Nomad: the batch queue of Nomad 2.1, which no package
// provides yet, and Nomad Enterprise's denial of a node pool. Its queue lists all jobs that were dispatched in
// queuedPool, behind one ordinary job. The response follows nomad/batch_job_queue_endpoint.go of Nomad 2.1.1.
type queueStandIn struct {
	hasQueue, deniesAll atomic.Bool

	nomad *api.Client
	proxy *httputil.ReverseProxy
}

// openQueueStandIn returns a stand-in without a queue, and a client that reaches Nomad through it.
func openQueueStandIn(t *testing.T) (*queueStandIn, *Client) {
	t.Helper()
	target, err := url.Parse(nomadAgent(t).addr)
	if err != nil {
		t.Fatal(err)
	}
	s := &queueStandIn{nomad: openClient(t, nomadAgent(t)).api, proxy: httputil.NewSingleHostReverseProxy(target)}
	s.proxy.ErrorLog = hclog.NewNullLogger().StandardLogger(nil)
	if _, err := s.nomad.NodePools().Register(&api.NodePool{Name: queuedPool}, nil); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	c := openClient(t, &agent{addr: server.URL})
	c.pool = queuedPool
	return s, c
}

func (s *queueStandIn) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/v1/queue/jobs" {
		s.serveQueue(w, r.URL.Query().Get("node_pool"))
		return
	}
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	var request api.JobRegisterRequest
	_ = json.Unmarshal(body, &request) // most requests register no job
	if s.deniesAll.Load() && value(value(request.Job).NodePool) == api.NodePoolAll {
		http.Error(w, "node pool all is denied", http.StatusInternalServerError)
		return
	}
	s.proxy.ServeHTTP(w, r)
}

func (s *queueStandIn) serveQueue(w http.ResponseWriter, pool string) {
	if !s.hasQueue.Load() || pool != queuedPool {
		fmt.Fprint(w, `{"Type": "passthrough", "Workloads": null}`)
		return
	}
	jobs, _, err := s.nomad.NodePools().ListJobs(pool, nil)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	workloads := []map[string]string{
		{"Namespace": "default", "JobID": "ordinary"},
		{"Namespace": "other", "JobID": gang.LaneJobID("template", "node", "foreign") + childSeparator + "1"},
	}
	for _, job := range jobs {
		if job.ParentID != "" && !job.Stop {
			workloads = append(workloads, map[string]string{"Namespace": job.Namespace, "JobID": job.ID})
		}
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"Type": "fifo", "Workloads": workloads}) // the client reports a broken response
}

func TestBatchQueue_IsBypassedByEveryPinnedJob(t *testing.T) {
	standIn, c := openQueueStandIn(t)
	register(t, c, newTemplate("bypass", "true"))
	// One client sees each change, as if an operator made it while gangd runs.
	for i, tc := range []struct {
		name                string
		hasQueue, deniesAll bool
		wantPool            string
		wantWarning         bool
	}{
		{name: "no queue", wantPool: queuedPool},
		{name: "a queue", hasQueue: true, wantPool: "all"},
		{name: "a queue, and all is denied", hasQueue: true, deniesAll: true, wantPool: queuedPool, wantWarning: true},
		{name: "no queue, and all is denied", deniesAll: true, wantPool: queuedPool},
	} {
		t.Run(tc.name, func(t *testing.T) {
			standIn.hasQueue.Store(tc.hasQueue)
			standIn.deniesAll.Store(tc.deniesAll)
			name := fmt.Sprint("bypass", i)
			lane := openLane(t, c, LaneRequest{Lane: gang.LaneID(name), Template: "bypass", Node: "absent", UUIDs: gpus[:1]})
			if err := c.StartGPUCheck(t.Context(), name, "bypass", "absent", gpus[0]); err != nil {
				t.Fatal(err)
			}
			if err := c.HoldNode(t.Context(), name); err != nil {
				t.Fatal(err)
			}
			for _, id := range []string{lane.Child, checkPrefix + name, taskconfig.HoldJobPrefix + name} {
				t.Cleanup(func() { _ = c.deregister(context.Background(), id, true) })
				job, _, err := c.api.Jobs().Info(id, nil)
				if err != nil {
					t.Fatal(err)
				}
				if got := value(job.NodePool); got != tc.wantPool {
					t.Errorf("job %s is in pool %q, want %q", id, got, tc.wantPool)
				}
			}

			warnings, err := c.CheckBatchQueue(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			namesQueue := strings.Contains(strings.Join(warnings, "\n"), "batch queue of node pool "+queuedPool)
			if namesQueue != tc.wantWarning {
				t.Errorf("got warnings %q, want one about the queue: %t", warnings, tc.wantWarning)
			}
			if _, stored, _ := c.readJob(t.Context(), taskconfig.HoldJobPrefix+"probe"); stored {
				t.Error("the check has stored a job")
			}
		})
	}
}

func TestBatchQueue_WatchReportsTheLanesInIt(t *testing.T) {
	standIn, c := openQueueStandIn(t)
	standIn.hasQueue.Store(true)
	standIn.deniesAll.Store(true)
	register(t, c, newTemplate("held", "true"))
	opened := openLane(t, c, LaneRequest{Lane: "lane0held", Template: "held", Node: "absent", UUIDs: gpus[:1]})

	w := startWatch(t, c) // as after a failover, the lane is older than the watch
	list := awaitEvent(w, "queued lanes", func(LanesQueued) bool { return true })
	if list.Pool != queuedPool || !slices.Equal(list.Lanes, []gang.LaneID{"lane0held"}) || !list.BypassDenied {
		t.Errorf("got %+v, want only lane0held, which cannot bypass the queue", list)
	}
	standIn.deniesAll.Store(false)
	awaitEvent(w, "allowed bypass", func(e LanesQueued) bool { return len(e.Lanes) == 1 && !e.BypassDenied })
	if err := c.PurgeLane(t.Context(), opened.Job); err != nil {
		t.Fatal(err)
	}
	awaitEvent(w, "empty queue", func(e LanesQueued) bool { return len(e.Lanes) == 0 })
}

func TestBatchQueue_AnOlderNomadHasNone(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	c.pool = queuedPool
	if warnings, err := c.CheckBatchQueue(t.Context()); len(warnings) > 0 || err != nil {
		t.Errorf("got warnings %q and error %v, want neither", warnings, err)
	}
}
