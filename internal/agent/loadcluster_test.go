package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

// simCluster simulates Nomad and its nodes. When an agent opens a lane, it starts a keeper that connects to the link.
// Agents run in other processes, and reach it over HTTP.
type simCluster struct {
	nodes  []*simNode
	byID   map[string]*simNode
	keeper func(node *simNode, lane msg.LaneJob, uuids []string, ended func())

	orders atomic.Int64 // orders that keepers received, excluding leases
	maxLag atomic.Int64 // longest timer delay since the last query, in nanoseconds

	mu          sync.Mutex
	jobs        map[string]msg.LaneJob
	watchers    map[chan msg.LaneJob]bool
	opened      int
	unavailable bool
	reopened    int // lanes that were opened again after they had ended
	endedLanes  map[gang.LaneID]bool
}

// startSimCluster runs nodes that connect to the agents at the link addresses, until ctx ends.
func startSimCluster(ctx context.Context, count int, work videoWork, links ...string) *simCluster {
	var nodes []*simNode
	for i := range count {
		nodes = append(nodes, newSimNode(i, links))
		nodes[i].work = work
	}
	sim := newSimCluster(nodes)
	sim.keeper = func(n *simNode, j msg.LaneJob, uuids []string, ended func()) {
		go n.runKeeper(ctx, j, uuids, &sim.orders, ended)
	}
	for _, n := range nodes {
		go n.run(ctx)
	}
	go sim.measureLag(ctx)
	return sim
}

// measureLag records how late this process runs its timers, and so its heartbeats.
func (sim *simCluster) measureLag(ctx context.Context) {
	const interval = 50 * time.Millisecond
	for started := time.Now(); retry.Sleep(ctx, interval) == nil; started = time.Now() {
		sim.maxLag.Store(max(sim.maxLag.Load(), int64(time.Since(started)-interval)))
	}
}

func newSimCluster(nodes []*simNode) *simCluster {
	sim := &simCluster{
		nodes: nodes, byID: make(map[string]*simNode), jobs: make(map[string]msg.LaneJob),
		watchers: make(map[chan msg.LaneJob]bool), endedLanes: make(map[gang.LaneID]bool),
	}
	for _, n := range nodes {
		sim.byID[n.id] = n
	}
	return sim
}

// setUnavailable starts or ends a simulated Nomad outage.
func (sim *simCluster) setUnavailable(unavailable bool) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	sim.unavailable = unavailable
	for c := range sim.watchers {
		delete(sim.watchers, c)
		close(c)
	}
}

func (sim *simCluster) isUnavailable() bool {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	return sim.unavailable
}

func (sim *simCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if sim.isUnavailable() {
		http.Error(w, "no server answers", http.StatusServiceUnavailable)
		return
	}
	switch r.URL.Path {
	case "/open":
		var o msg.OpenLane
		if err := json.NewDecoder(r.Body).Decode(&o); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		sim.open(o)
	case "/purge":
		job, _ := io.ReadAll(r.Body)
		sim.purge(string(job))
	case "/watch":
		sim.watch(w, r)
	case "/late":
		fmt.Fprint(w, time.Duration(sim.maxLag.Swap(0)).Round(time.Millisecond))
	}
}

func (sim *simCluster) open(o msg.OpenLane) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	if _, exists := sim.jobs[o.Job]; exists {
		return // opening a lane is idempotent
	}
	if sim.endedLanes[o.Lane] {
		sim.reopened++
	}
	sim.opened++
	j := msg.LaneJob{Job: o.Job, Lane: o.Lane, Allocation: fmt.Sprint("alloc-", sim.opened)}
	sim.publish(j)
	sim.keeper(sim.byID[o.Node], j, o.UUIDs, func() {
		sim.mu.Lock()
		defer sim.mu.Unlock()
		sim.endedLanes[o.Lane] = true
		if _, exists := sim.jobs[o.Job]; exists {
			j.Ended = true
			sim.publish(j)
		}
	})
}

// lanes returns the number of lanes that were opened, and how many of them had been open before.
func (sim *simCluster) lanes() (opened, reopened int) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	return sim.opened, sim.reopened
}

// publish stores a job's state, and notifies the watchers. The caller holds mu.
func (sim *simCluster) publish(j msg.LaneJob) {
	sim.jobs[j.Job] = j
	for c := range sim.watchers {
		select {
		case c <- j:
		default: // the watcher is too far behind, and must start over
			delete(sim.watchers, c)
			close(c)
		}
	}
}

func (sim *simCluster) purge(job string) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	delete(sim.jobs, job)
}

// watchEvent is one line of the watch stream: either a full listing, or a changed job.
type watchEvent struct {
	Nodes []msg.NodeView `json:",omitempty"`
	Jobs  []msg.LaneJob
	Whole bool
}

func (sim *simCluster) watch(w http.ResponseWriter, r *http.Request) {
	updates := make(chan msg.LaneJob, 10_000)
	sim.mu.Lock()
	sim.watchers[updates] = true
	all := watchEvent{Whole: true}
	for _, j := range sim.jobs {
		all.Jobs = append(all.Jobs, j)
	}
	sim.mu.Unlock()
	for _, n := range sim.nodes {
		all.Nodes = append(all.Nodes, n.view())
	}
	out := json.NewEncoder(w)
	for err := out.Encode(all); err == nil; {
		w.(http.Flusher).Flush()
		select {
		case j, open := <-updates:
			if !open {
				return
			}
			err = out.Encode(watchEvent{Jobs: []msg.LaneJob{j}})
		case <-r.Context().Done():
			return
		}
	}
}

// simClusterClient is an agent's client for a simCluster. It implements leader.Nomad.
type simClusterClient struct{ address string }

// CheckTemplate implements leader.Nomad. It returns the same template for every name.
func (simClusterClient) CheckTemplate(context.Context, string) (msg.Template, error) {
	return msg.Template{Version: 1, Estimate: time.Minute}, nil
}

// OpenLane implements leader.Nomad.
func (sim simClusterClient) OpenLane(ctx context.Context, o msg.OpenLane) (uint64, error) {
	return 1, sim.post(ctx, "/open", gang.Encode(o))
}

func (sim simClusterClient) HoldNode(context.Context, string) error { return nil }

// PurgeLane implements leader.Nomad.
func (sim simClusterClient) PurgeLane(ctx context.Context, job string) error {
	return sim.post(ctx, "/purge", []byte(job))
}

func (sim simClusterClient) post(ctx context.Context, path string, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, sim.address+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}

// Watch implements leader.Nomad.
func (sim simClusterClient) Watch(ctx context.Context, observe func(msg.Input)) error {
	for ctx.Err() == nil {
		if err := sim.follow(ctx, observe); err != nil && ctx.Err() == nil {
			<-time.After(100 * time.Millisecond) // there is no condition to wait on, because the cluster is another process
		}
	}
	return ctx.Err()
}

func (sim simClusterClient) follow(ctx context.Context, observe func(msg.Input)) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, sim.address+"/watch", nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for in := json.NewDecoder(resp.Body); ; {
		var s watchEvent
		if err := in.Decode(&s); err != nil {
			return err
		}
		if s.Whole {
			observe(msg.TemplateSeen{Name: "sim", Version: 1})
			observe(msg.NodesListed{Nodes: s.Nodes})
			observe(msg.LaneJobsListed{Jobs: slices.Clone(s.Jobs)})
			continue
		}
		for _, j := range s.Jobs {
			observe(msg.LaneJobChanged{Job: j})
		}
	}
}
