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

// yard stands in for Nomad and the machines that it runs: a lane that an agent has
// opened is a keeper that connects to the link. Agents are other processes, and speak to
// it over HTTP.
type yard struct {
	nodes  []*simulated
	byID   map[string]*simulated
	keeper func(node *simulated, lane msg.LaneJob, uuids []string, ended func())

	orders atomic.Int64 // that keepers got, beside their leases
	late   atomic.Int64 // by how many ns plugins spoke late, at most, since somebody asked

	mu       sync.Mutex
	jobs     map[string]msg.LaneJob
	watchers map[chan msg.LaneJob]bool
	opened   int
	away     bool
	twice    int // lanes that were opened again after they had ended
	past     map[gang.LaneID]bool
}

// simulateAll runs machines that speak to the agents at the link addresses, until ctx ends.
func simulateAll(ctx context.Context, count int, work videoWork, links ...string) *yard {
	var nodes []*simulated
	for i := range count {
		nodes = append(nodes, simulate(i, links))
		nodes[i].work = work
	}
	y := newYard(nodes)
	y.keeper = func(n *simulated, j msg.LaneJob, uuids []string, ended func()) {
		go n.keep(ctx, j, uuids, &y.orders, ended)
	}
	for _, n := range nodes {
		go n.run(ctx)
	}
	go y.measureLag(ctx)
	return y
}

// measureLag records how late this process runs its timers, and so its heartbeats.
func (y *yard) measureLag(ctx context.Context) {
	const interval = 50 * time.Millisecond
	for began := time.Now(); retry.Sleep(ctx, interval) == nil; began = time.Now() {
		y.late.Store(max(y.late.Load(), int64(time.Since(began)-interval)))
	}
}

func newYard(nodes []*simulated) *yard {
	y := &yard{
		nodes: nodes, byID: make(map[string]*simulated), jobs: make(map[string]msg.LaneJob),
		watchers: make(map[chan msg.LaneJob]bool), past: make(map[gang.LaneID]bool),
	}
	for _, n := range nodes {
		y.byID[n.id] = n
	}
	return y
}

// leave has nobody answer at Nomad's address, or somebody again.
func (y *yard) leave(away bool) {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.away = away
	for c := range y.watchers {
		delete(y.watchers, c)
		close(c)
	}
}

func (y *yard) isAway() bool {
	y.mu.Lock()
	defer y.mu.Unlock()
	return y.away
}

func (y *yard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if y.isAway() {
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
		y.open(o)
	case "/purge":
		job, _ := io.ReadAll(r.Body)
		y.purge(string(job))
	case "/watch":
		y.watch(w, r)
	case "/late":
		fmt.Fprint(w, time.Duration(y.late.Swap(0)).Round(time.Millisecond))
	}
}

func (y *yard) open(o msg.OpenLane) {
	y.mu.Lock()
	defer y.mu.Unlock()
	if _, is := y.jobs[o.Job]; is {
		return // opening again finds what is there
	}
	if y.past[o.Lane] {
		y.twice++
	}
	y.opened++
	j := msg.LaneJob{Job: o.Job, Lane: o.Lane, Allocation: fmt.Sprint("alloc-", y.opened)}
	y.tell(j)
	y.keeper(y.byID[o.Node], j, o.UUIDs, func() {
		y.mu.Lock()
		defer y.mu.Unlock()
		y.past[o.Lane] = true
		if _, is := y.jobs[o.Job]; is {
			j.Ended = true
			y.tell(j)
		}
	})
}

// lanes counts those that were opened, and those of them that were opened again.
func (y *yard) lanes() (opened, again int) {
	y.mu.Lock()
	defer y.mu.Unlock()
	return y.opened, y.twice
}

// tell notes how a job stands, and tells who watches. The caller holds mu.
func (y *yard) tell(j msg.LaneJob) {
	y.jobs[j.Job] = j
	for c := range y.watchers {
		select {
		case c <- j:
		default: // it is far behind, and begins anew
			delete(y.watchers, c)
			close(c)
		}
	}
}

func (y *yard) purge(job string) {
	y.mu.Lock()
	defer y.mu.Unlock()
	delete(y.jobs, job)
}

// sight is a line of what an agent watches.
type sight struct {
	Nodes []msg.NodeView `json:",omitempty"`
	Jobs  []msg.LaneJob
	Whole bool
}

func (y *yard) watch(w http.ResponseWriter, r *http.Request) {
	news := make(chan msg.LaneJob, 10_000)
	y.mu.Lock()
	y.watchers[news] = true
	all := sight{Whole: true}
	for _, j := range y.jobs {
		all.Jobs = append(all.Jobs, j)
	}
	y.mu.Unlock()
	for _, n := range y.nodes {
		all.Nodes = append(all.Nodes, n.view())
	}
	out := json.NewEncoder(w)
	for err := out.Encode(all); err == nil; {
		w.(http.Flusher).Flush()
		select {
		case j, open := <-news:
			if !open {
				return
			}
			err = out.Encode(sight{Jobs: []msg.LaneJob{j}})
		case <-r.Context().Done():
			return
		}
	}
}

// remoteYard is the yard to an agent.
type remoteYard struct{ address string }

// CheckTemplate implements leader.Nomad: there is one template.
func (remoteYard) CheckTemplate(context.Context, string) (msg.Template, error) {
	return msg.Template{Version: 1, Estimate: time.Minute}, nil
}

// OpenLane implements leader.Nomad.
func (y remoteYard) OpenLane(ctx context.Context, o msg.OpenLane) (uint64, error) {
	return 1, y.post(ctx, "/open", gang.Encode(o))
}

func (y remoteYard) HoldNode(context.Context, string) error { return nil }

// PurgeLane implements leader.Nomad.
func (y remoteYard) PurgeLane(ctx context.Context, job string) error {
	return y.post(ctx, "/purge", []byte(job))
}

func (y remoteYard) post(ctx context.Context, path string, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, y.address+path, bytes.NewReader(body))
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
func (y remoteYard) Watch(ctx context.Context, observe func(msg.Input)) error {
	for ctx.Err() == nil {
		if err := y.follow(ctx, observe); err != nil && ctx.Err() == nil {
			<-time.After(100 * time.Millisecond) // no condition: the yard is another process
		}
	}
	return ctx.Err()
}

func (y remoteYard) follow(ctx context.Context, observe func(msg.Input)) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, y.address+"/watch", nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for in := json.NewDecoder(resp.Body); ; {
		var s sight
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
