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

// queueStandIn is a proxy that adds features to a real Nomad: the batch queue of Nomad 2.1, which no package provides
// yet, and Nomad Enterprise's rules for node pools. Its queue lists all jobs that were dispatched in queuedPool, behind
// one ordinary job. The response follows nomad/batch_job_queue_endpoint.go of Nomad 2.1.1.
type queueStandIn struct {
	hasQueue, deniesAll atomic.Bool
	// sentinelDeniesLanes denies the pool "all" to lanes only. As in nomad/job_endpoint.go, that happens after the
	// check of the modify index.
	sentinelDeniesLanes atomic.Bool
	// poolOversubscribes enables memory oversubscription in queuedPool only.
	poolOversubscribes atomic.Bool
	// failures holds the status codes with which the next registrations and queue reads fail.
	failures   chan int
	queueReads atomic.Int32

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
	s.failures = make(chan int, 8)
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
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	var request api.JobRegisterRequest
	_ = json.Unmarshal(body, &request) // most requests register or plan no job
	job := value(request.Job)
	inAll := value(job.NodePool) == api.NodePoolAll
	readsQueue := r.URL.Path == "/v1/queue/jobs"
	switch {
	case len(s.failures) > 0 && (readsQueue || request.Job != nil):
		http.Error(w, "No cluster leader", <-s.failures)
	case readsQueue:
		s.queueReads.Add(1)
		s.serveQueue(w, r.URL.Query().Get("node_pool"))
	case inAll && s.deniesAll.Load():
		http.Error(w, "node pool all is denied", http.StatusInternalServerError)
	case inAll && s.sentinelDeniesLanes.Load() && job.IsParameterized() && request.JobModifyIndex == 0:
		http.Error(w, "gpu-jobs : Result: false", http.StatusInternalServerError)
	case !inAll && s.poolOversubscribes.Load() && strings.HasSuffix(r.URL.Path, "/plan"):
		fmt.Fprint(w, `{"Warnings": ""}`)
	default:
		s.proxy.ServeHTTP(w, r)
	}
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

func pollQueue(t *testing.T, poller *queuePoller) LanesQueued {
	t.Helper()
	list, err := poller.poll(t.Context(), queuedPool)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// queueWarnings returns the doctor's warnings as one text.
func queueWarnings(t *testing.T, c *Client) string {
	t.Helper()
	warnings, err := c.Uncached().CheckBatchQueue(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(warnings, "\n")
}

// holdNode holds a node that does not exist, and returns the ID of the job.
func holdNode(t *testing.T, c *Client, node string) (string, error) {
	id := taskconfig.HoldJobPrefix + node
	t.Cleanup(func() { _ = c.deregister(context.Background(), id, true) })
	return id, c.HoldNode(t.Context(), node)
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
			pollQueue(t, newQueuePoller(c))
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

			warnings := queueWarnings(t, c)
			namesQueue := strings.Contains(warnings, "batch queue of node pool "+queuedPool)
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
	c.pool = "" // only the template names the pool
	template := newTemplate("held", "true")
	template.NodePool = new(queuedPool)
	register(t, c, template)
	opened := openLane(t, c, LaneRequest{Lane: "lane0held", Template: "held", Node: "absent", UUIDs: gpus[:1]})

	w := startWatch(t, c) // the lane is older than the watch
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

// If Watch reported the bypass as allowed, the coordinator would requeue the gang at every poll.
func TestBatchQueue_ASentinelDenialIsReported(t *testing.T) {
	standIn, c := openQueueStandIn(t)
	standIn.hasQueue.Store(true)
	standIn.sentinelDeniesLanes.Store(true)
	register(t, c, newTemplate("sentinel", "true"))
	openLane(t, c, LaneRequest{Lane: "lane0sentinel", Template: "sentinel", Node: "absent", UUIDs: gpus[:1]})

	if list := pollQueue(t, newQueuePoller(c)); len(list.Lanes) != 1 || !list.BypassDenied {
		t.Errorf("got %+v, want one lane, which cannot bypass the queue", list)
	}
	if warnings := queueWarnings(t, c); !strings.Contains(warnings, "gpu-jobs : Result: false") {
		t.Errorf("got the warnings %q, want the policy's message", warnings)
	}
	standIn.sentinelDeniesLanes.Store(false)
	if list := pollQueue(t, newQueuePoller(c)); list.BypassDenied {
		t.Errorf("without the policy, got %+v, want the bypass to be allowed", list)
	}
}

func TestBatchQueue_ItsRemovalReleasesOnlyGangdsJobs(t *testing.T) {
	standIn, c := openQueueStandIn(t)
	standIn.hasQueue.Store(true)
	standIn.deniesAll.Store(true)
	poller := newQueuePoller(c)
	pollQueue(t, poller) // the jobs are newer than the last list
	register(t, c, newTemplate("stranded", "true"))
	lane := openLane(t, c, LaneRequest{Lane: "lane0stranded", Template: "stranded", Node: "absent", UUIDs: gpus[:1]})
	hold, err := holdNode(t, c, "stranded")
	if err != nil {
		t.Fatal(err)
	}
	ordinary := holdJob("absent", queuedPool)
	ordinary.ID = new("ordinary")
	register(t, c, ordinary)

	// wantReleases counts the evaluations that were requested after that of the registration.
	wantReleases := func(when string, want int) {
		t.Helper()
		for id, want := range map[string]int{lane.Child: want, hold: want, "ordinary": 0} {
			evaluations, _, err := c.api.Jobs().Evaluations(id, nil)
			if err != nil {
				t.Fatal(err)
			}
			requested := slices.DeleteFunc(evaluations, func(e *api.Evaluation) bool { return e.TriggeredBy != "job-register" })
			if got := len(requested) - 1; got != want {
				t.Errorf("%s, job %s was released %d times, want %d", when, id, got, want)
			}
		}
	}
	standIn.hasQueue.Store(false)
	pollQueue(t, poller)
	pollQueue(t, poller)
	wantReleases("after the removal", 1)
	pollQueue(t, newQueuePoller(c))
	wantReleases("after a failover", 2)
}

func TestBatchQueue_AnOutageIsNoDenial(t *testing.T) {
	standIn, c := openQueueStandIn(t)
	standIn.hasQueue.Store(true)
	poller := newQueuePoller(c)
	pollQueue(t, poller)
	standIn.failures <- http.StatusInternalServerError
	if _, err := poller.poll(t.Context(), queuedPool); err == nil {
		t.Fatal("the poll succeeded, want it to fail")
	}
	for i, failures := range [][]int{{429}, {503}, {500}, {500, 500}, {500, 500, 500}} {
		for _, status := range failures {
			standIn.failures <- status
		}
		id, err := holdNode(t, c, fmt.Sprint("outage", i))
		for range failures {
			if err != nil {
				_, err = holdNode(t, c, fmt.Sprint("outage", i))
			}
		}
		job, _, readErr := c.readJob(t.Context(), id)
		if pool := value(value(job).NodePool); pool != api.NodePoolAll {
			t.Errorf("after the responses %v, the hold is in pool %q (errors: %v, %v), want all", failures, pool, err, readErr)
		}
	}
}

func TestBatchQueue_IsReadOnceForManyJobs(t *testing.T) {
	standIn, c := openQueueStandIn(t)
	for i := range 3 {
		if _, err := holdNode(t, c, fmt.Sprint("many", i)); err != nil {
			t.Fatal(err)
		}
	}
	if reads := standIn.queueReads.Load(); reads != 1 {
		t.Errorf("the queue was read %d times, want once", reads)
	}
}

func TestBatchQueue_WarnsIfTheBypassLosesMemoryMax(t *testing.T) {
	standIn, c := openQueueStandIn(t)
	standIn.hasQueue.Store(true)
	for _, oversubscribes := range []bool{false, true} {
		standIn.poolOversubscribes.Store(oversubscribes)
		if warnings := queueWarnings(t, c); strings.Contains(warnings, "memory_max") != oversubscribes {
			t.Errorf("got the warnings %q, want one about memory_max: %t", warnings, oversubscribes)
		}
	}
}

func TestBatchQueue_AnOlderNomadHasNone(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	c.pool = queuedPool
	if warnings, err := c.CheckBatchQueue(t.Context()); len(warnings) > 0 || err != nil {
		t.Errorf("got warnings %q and error %v, want neither", warnings, err)
	}
}
