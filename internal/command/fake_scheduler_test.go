package command

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// fakeScheduler implements api.Scheduler with the gangs and state changes that a test defines.
type fakeScheduler struct {
	gangs       []ganginfo.Status
	nodes       []client.NodeStatus
	shares      client.Shares
	windows     []ganginfo.WindowStatus
	findings    []client.Finding
	quarantined []ganginfo.QuarantineStatus
	pools       client.Pools
	tokens      []auth.Token
	// lifecycles holds the states that a submitted gang goes through, by its name.
	lifecycles map[string][]ganginfo.Status
	submitErr  error
	// busySubmits is how many submissions fail with the retryable error busyErr. brokenStreams is how many streams
	// end before their gang does. leaderlessStreams is how many streams are refused afterwards because there is no
	// leader.
	busySubmits, brokenStreams, leaderlessStreams atomic.Int32
	busyErr                                       error
}

func (sched *fakeScheduler) Submit(_ context.Context, specs []gang.Spec) ([]ganginfo.Status, error) {
	if sched.submitErr != nil {
		return nil, sched.submitErr
	}
	if sched.busySubmits.Add(-1) >= 0 {
		return nil, sched.busyErr
	}
	var accepted []ganginfo.Status
	for _, s := range specs {
		accepted = append(accepted, ganginfo.Status{Record: gang.Record{
			Version: 1, ID: gang.NewID(s.Name, [5]byte{}), State: gang.Queued, Template: s.Template, Tier: s.Tier, Tenant: s.Tenant,
			GPUs: s.GPUs, PerNode: s.GPUsPerNode, Accepted: commandtest.MillisAfter(0),
		}})
	}
	return accepted, nil
}

func (sched *fakeScheduler) find(id gang.ID) (*ganginfo.Status, error) {
	for i := range sched.gangs {
		if sched.gangs[i].ID == id {
			return &sched.gangs[i], nil
		}
	}
	return nil, fmt.Errorf("%w: %s", gang.ErrNotFound, id)
}

func (sched *fakeScheduler) Gang(_ context.Context, id gang.ID) (ganginfo.Status, error) {
	for name, states := range sched.lifecycles {
		if gang.NewID(name, [5]byte{}) == id {
			return states[len(states)-1], nil
		}
	}
	g, err := sched.find(id)
	if err != nil {
		return ganginfo.Status{}, err
	}
	return *g, nil
}

func (sched *fakeScheduler) Cancel(_ context.Context, id gang.ID) (ganginfo.Status, error) {
	g, err := sched.find(id)
	if err != nil {
		return ganginfo.Status{}, err
	}
	next := *g
	next.State = gang.Stopping
	next.Target = gang.Cancelled
	return next, nil
}

func (sched *fakeScheduler) Update(context.Context, gang.ID, gang.Update) error { return nil }

func (sched *fakeScheduler) Hold(_ context.Context, id gang.ID, held bool, _ gang.Actor) (ganginfo.Status, error) {
	g, err := sched.find(id)
	if err != nil {
		return ganginfo.Status{}, err
	}
	if g.State != gang.Queued {
		return *g, fmt.Errorf("hold gang %s: it is %s: %w", id, g.State, gang.ErrNotWaiting)
	}
	next := *g
	next.Held = held
	return next, nil
}

func (sched *fakeScheduler) Reorder(_ context.Context, id, before gang.ID, last bool) (ganginfo.Status, error) {
	g, err := sched.find(id)
	if err != nil {
		return ganginfo.Status{}, err
	}
	if _, err := sched.find(before); before != "" && err != nil {
		return ganginfo.Status{}, err
	}
	next := *g
	if last {
		next.Position = 9
	}
	return next, nil
}

func (sched *fakeScheduler) Explain(_ context.Context, id gang.ID) (ganginfo.Explanation, error) {
	g, err := sched.find(id)
	if err != nil {
		return ganginfo.Explanation{}, err
	}
	explanation := ganginfo.Explanation{Status: *g}
	switch {
	case g.State == gang.Queued:
		explanation.Waiting = 12
		explanation.Starts = gang.Millis(commandtest.Now.Add(95 * time.Second))
		explanation.Ahead = []client.Ahead{{ID: "peak-00000001", Tier: "interactive", Tenant: "acme", GPUs: 64, Code: client.WaitCapacity}}
	case g.State.Placed():
		explanation.Ends = gang.Millis(commandtest.Now.Add(6 * time.Minute))
		explanation.Protected = gang.Millis(commandtest.Now.Add(20 * time.Second))
	}
	return explanation, nil
}

func (sched *fakeScheduler) Shares(context.Context) (client.Shares, error) { return sched.shares, nil }

func (sched *fakeScheduler) Windows(context.Context) ([]ganginfo.WindowStatus, error) {
	return sched.windows, nil
}

func (sched *fakeScheduler) PlanWindow(_ context.Context, window gang.Window) error {
	if err := window.Validate(); err != nil {
		return err
	}
	status := ganginfo.WindowStatus{Window: window, NodeNames: window.Nodes}
	if len(window.Tenants) > 0 {
		status.UnknownTenants = window.Tenants[1:]
		status.Obstacles = []client.WindowObstacle{
			{ID: "serve-4k2m9q0x", Tenant: "studio", GPUs: 8, UnsavedMillis: 600_000, End: window.Until},
			{ID: "tune-8d2mq0xa", Tenant: "bulk", GPUs: 4, Preemptible: true, UnsavedMillis: 11_400_000},
		}
	}
	sched.windows = append(sched.windows, status)
	return nil
}

func (sched *fakeScheduler) CancelWindow(_ context.Context, name string) error {
	if len(sched.windows) == 0 {
		return fmt.Errorf("call maintenance window %q off: %w", name, gang.ErrNoWindow)
	}
	sched.windows = nil
	return nil
}

func (sched *fakeScheduler) Pools(context.Context) (client.Pools, error) { return sched.pools, nil }

func (sched *fakeScheduler) Quarantines(context.Context) ([]ganginfo.QuarantineStatus, error) {
	return sched.quarantined, nil
}

func (sched *fakeScheduler) Overview(context.Context) (ganginfo.Overview, error) {
	return ganginfo.Overview{}, nil
}

func (sched *fakeScheduler) Conditions(context.Context) ([]ganginfo.Condition, error) {
	return nil, nil
}

func (sched *fakeScheduler) StartQuarantine(_ context.Context, uuid, why string) error {
	sched.quarantined = append(sched.quarantined, ganginfo.QuarantineStatus{Quarantine: gang.Quarantine{UUID: uuid, Why: why, Manual: true}})
	return nil
}

func (sched *fakeScheduler) EndQuarantine(_ context.Context, gpu string) error {
	remaining := slices.DeleteFunc(slices.Clone(sched.quarantined), func(q ganginfo.QuarantineStatus) bool { return strings.HasPrefix(q.UUID, gpu) })
	if len(remaining) == len(sched.quarantined) {
		return fmt.Errorf("end the quarantine of GPU %q: %w", gpu, gang.ErrNoQuarantine)
	}
	sched.quarantined = remaining
	return nil
}

func (sched *fakeScheduler) Owners(context.Context, map[gang.ID]bool) (map[gang.ID]string, error) {
	return nil, nil
}

func (sched *fakeScheduler) Tokens(context.Context) ([]auth.Token, error) { return sched.tokens, nil }

func (sched *fakeScheduler) CreateToken(_ context.Context, t auth.Token) (auth.Token, string, error) {
	record, secret := auth.New(t, [auth.RandomBytes]byte{7})
	return record.Token, secret, nil
}

func (sched *fakeScheduler) RevokeToken(_ context.Context, id string) error {
	remaining := slices.DeleteFunc(slices.Clone(sched.tokens), func(t auth.Token) bool { return t.ID == id })
	if len(remaining) == len(sched.tokens) {
		return fmt.Errorf("revoke token %q: %w", id, auth.ErrNoToken)
	}
	sched.tokens = remaining
	return nil
}

func (sched *fakeScheduler) Gangs(_ context.Context, want ganginfo.Selection) (list []ganginfo.Status, total int, err error) {
	for _, g := range sched.gangs {
		if !want.Matches(&g.Record) {
			continue
		}
		total++
		if len(list) < want.Limit {
			list = append(list, g)
		}
	}
	return list, total, nil
}

func (sched *fakeScheduler) Nodes(_ context.Context, only ...string) ([]client.NodeStatus, error) {
	return slices.DeleteFunc(slices.Clone(sched.nodes), func(n client.NodeStatus) bool {
		return len(only) > 0 && !slices.Contains(only, n.ID) && !slices.Contains(only, n.Name)
	}), nil
}

func (sched *fakeScheduler) Ready() error { return nil }

func (*fakeScheduler) WhyNotLeading() error { return nil }

func (sched *fakeScheduler) Leader() (string, bool) { return "", true }

func (sched *fakeScheduler) Watch(ctx context.Context, id gang.ID) (<-chan ganginfo.Status, error) {
	if sched.brokenStreams.Load() == 0 && sched.leaderlessStreams.Add(-1) >= 0 {
		return nil, gang.ErrNotLeading
	}
	changes := make(chan ganginfo.Status)
	go func() {
		defer close(changes)
		for name, states := range sched.lifecycles {
			if gang.NewID(name, [5]byte{}) != id {
				continue
			}
			for _, g := range states {
				if g.State.Terminal() && sched.brokenStreams.Add(-1) >= 0 {
					return
				}
				select {
				case changes <- g:
				case <-ctx.Done():
					return
				}
			}
			if !states[len(states)-1].State.Terminal() {
				<-ctx.Done()
			}
		}
	}()
	return changes, nil
}

type fakeBlobs map[string]string

func (b fakeBlobs) Open(_ context.Context, key string) (io.ReadSeekCloser, error) {
	text, ok := b[key]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return struct {
		io.ReadSeeker
		io.Closer
	}{strings.NewReader(text), io.NopCloser(nil)}, nil
}

// startAgent serves the API for a fakeScheduler on loopback, and returns its address.
func startAgent(t *testing.T, sched *fakeScheduler) string {
	t.Helper()
	s, err := api.New(api.Options{
		Scheduler: sched, Blobs: fakeBlobs{"sea/video.mp4": "moov!", "sea/video.gif": "moov!"}, Registry: prometheus.NewRegistry(),
		Log: hclog.NewNullLogger(), Levels: []string{"spine", "leaf"}, Doctor: sched.diagnose, Logs: failedLogs{},
		Runs: testReports{}, Reports: testReports{}, Archive: testReports{},
	})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(s.Handler())
	t.Cleanup(server.Close)
	return server.URL
}

// diagnose returns the findings. With fix, it repairs those that concern a job.
func (sched *fakeScheduler) diagnose(_ context.Context, fix bool) (client.Report, error) {
	out := client.Report{By: "gangd-0", Findings: slices.Clone(sched.findings)}
	for i := range out.Findings {
		if f := &out.Findings[i]; fix && f.Job != "" {
			f.Repaired = "it is purged"
		}
	}
	return out, nil
}

// testCluster has nodes in each state that a table must show.
func testCluster() []client.NodeStatus {
	var nodes []client.NodeStatus
	for i := range 4 {
		n := client.NodeStatus{
			ID: fmt.Sprintf("%d0c4f1de-5a0b-4e52-9d0c-7b8f6a3e21%02d", 3+i, i), Name: fmt.Sprintf("n-%d", i),
			Domains: []string{"s0", fmt.Sprintf("l%d", i/2)}, State: "ready", Free: 8, HeartbeatAgeMillis: 150,
		}
		for j := range 8 {
			n.GPUs = append(n.GPUs, client.GPUStatus{
				Index: j, UUID: fmt.Sprintf("GPU-%d0000000-0000-4000-8000-00000000000%d", i, j), Model: "NVIDIA H100 80GB HBM3",
				MemoryMiB: 80 << 10, Island: j / 4, NUMA: j / 4, Healthy: true,
			})
		}
		nodes = append(nodes, n)
	}
	for i := range 6 {
		g := &nodes[1].GPUs[i]
		g.Gang = "sea-k3v9qd2m"
		g.Lane = "7ks2mfq09abcdefg"
	}
	nodes[1].GPUs[6].Healthy = false
	nodes[1].GPUs[6].Reason = "XID 79: GPU has fallen off the bus"
	nodes[1].GPUs[6].Faults = 2
	nodes[1].GPUs[7].Healthy = false
	nodes[1].GPUs[7].Reason = "held by Nomad job notebook"
	nodes[1].GPUs[7].Job = "notebook"
	nodes[1].Free = 0
	nodes[1].Resources = &client.NodeResources{
		Capacity: client.Resources{CPUMHz: 192_000, MemoryMiB: 1000 << 10}, OtherJobs: client.Resources{CPUMHz: 8000, MemoryMiB: 100 << 10},
		Free: client.Resources{CPUMHz: 136_000, MemoryMiB: 516 << 10}, Warm: client.Resources{MemoryMiB: 128 << 10},
	}
	nodes[2].State = "silent"
	nodes[2].Why = "its plugins and keepers were last heard 12.4s ago"
	nodes[2].HeartbeatAgeMillis = 12_400
	nodes = append(nodes, client.NodeStatus{
		ID: "70c4f1de-5a0b-4e52-9d0c-7b8f6a3e2199", Name: "spare", State: "unknown", Why: "no plugin has spoken for it", GPUs: []client.GPUStatus{}, HeartbeatAgeMillis: -1,
	})
	return nodes
}

// runningGang is a gang of two nodes in the middle of its second attempt.
func runningGang() ganginfo.Status {
	g := ganginfo.Status{Record: gang.Record{
		Version: 1, ID: "sea-k3v9qd2m", State: gang.Running, Tenant: "default", Tier: "production", Template: "ddim",
		GPUs: 16, PerNode: 8, Accepted: commandtest.MillisAfter(0), Attempt: 2, Failures: 1, RunMillis: 20_000,
		Avoid: []string{"60c4f1de-5a0b-4e52-9d0c-7b8f6a3e2103"},
		Why:   "member 1 on n-3 was lost: its node went silent",
		Times: gang.Times{
			Queued: commandtest.MillisAfter(61 * time.Second), Decided: commandtest.MillisAfter(61_003 * time.Millisecond), Dispatched: commandtest.MillisAfter(61_048 * time.Millisecond), Allocated: commandtest.MillisAfter(61_402 * time.Millisecond),
			Admitted: commandtest.MillisAfter(61_610 * time.Millisecond), Ready: commandtest.MillisAfter(62_305 * time.Millisecond), Started: commandtest.MillisAfter(62_311 * time.Millisecond),
		},
	}}
	g.Spec = &gang.Spec{
		Name: "sea", Template: "ddim", GPU: "H100-80GB", GPUMemoryMiB: 60 << 10, Topology: gang.Topology{Require: "leaf"},
		Estimate: 90 * time.Second, InfraRetries: 3, Reuse: gang.ReuseTenant, Params: []byte(`{"prompt":"a red ball bounces over a blue sea","seed":7}`),
	}
	g.AvoidNames = []string{"n-3"}
	g.Attempts = []gang.Attempt{endedAttempt(1, 250*time.Millisecond, 60*time.Second, g.Why, 1, 0)}
	g.Progress = &client.Progress{Stage: "denoise", Step: 24, Steps: 50, StepMillis: 1210}
	g.Lanes = testLanes(gang.LaneBusy)
	return g
}

// endedAttempt returns an attempt whose members ran on n-2, n-3 and so on. The first member in the list caused the
// failure.
func endedAttempt(n int, decided, end time.Duration, why string, members ...int) gang.Attempt {
	a := gang.Attempt{N: n, Decided: commandtest.MillisAfter(decided), Started: commandtest.MillisAfter(decided + time.Second), Ended: commandtest.MillisAfter(end), Why: why}
	for _, m := range members {
		a.Members = append(a.Members, gang.AttemptMember{
			Member: m, Node: fmt.Sprintf("%d0c4f1de-5a0b-4e52-9d0c-7b8f6a3e21%02d", 5+m, 2+m), NodeName: fmt.Sprintf("n-%d", 2+m),
			Allocation: fmt.Sprintf("%db0d571c-1111-2222-3333-44445555666%d", 4+m, n),
		})
	}
	return a
}

func testLanes(state gang.LaneState) []client.MemberStatus {
	return []client.MemberStatus{
		{Member: 0, Node: "30c4f1de-5a0b-4e52-9d0c-7b8f6a3e2100", NodeName: "n-0", GPUs: []int{0, 1, 2, 3, 4, 5, 6, 7},
			Lane: "7ks2mfq09abcdefg", LaneState: string(state), Allocation: "8c1f0a77-1111-2222-3333-444455556666"},
		{Member: 1, Node: "40c4f1de-5a0b-4e52-9d0c-7b8f6a3e2101", NodeName: "n-1", GPUs: []int{4, 5, 6, 7, 0, 1, 2, 3},
			Lane: "q0vb77m1c8abcdef", LaneState: string(state), Allocation: "d09e4b12-1111-2222-3333-444455556666"},
	}
}

// testGangs has one gang in each state that a table must show.
func testGangs() []ganginfo.Status {
	waiting := ganginfo.Status{Record: gang.Record{Version: 1, ID: "lake-0a1b2c3d", State: gang.Queued, Tenant: "acme", Tier: "production",
		Template: "ddim", GPUs: 32, PerNode: 8, Accepted: commandtest.MillisAfter(100 * time.Second)}}
	waiting.Code = client.WaitFragmented
	waiting.Position = 1
	waiting.Reason = "32 GPUs are wanted within one leaf; leaf l0 has 9 free in whole nodes of 8, leaf l1 has 16 | 2 gangs are ahead"
	stopping := ganginfo.Status{Record: gang.Record{Version: 1, ID: "lake-9z", State: gang.Stopping, Target: gang.Cancelled}}
	stopping.ID = "lake-0a1bvvvv"
	stopping.Tenant = "acme"
	stopping.Tier = "interactive"
	stopping.GPUs = 1
	stopping.Accepted = commandtest.MillisAfter(30 * time.Second)
	failed := ganginfo.Status{Record: gang.Record{Version: 1, ID: "dune-5m5m5m5m", State: gang.Failed, Tenant: "acme", Tier: "background",
		Template: "ddim", GPUs: 8, PerNode: 8, Attempt: 1, Accepted: commandtest.MillisAfter(0) - 3_600_000,
		Why: "rank 3 said: \x1b[31mCUDA out of memory\ntried to allocate 2 GiB", Times: gang.Times{Admitted: commandtest.MillisAfter(0) - 3_299_000, Ended: commandtest.MillisAfter(0) - 3_000_000}}}
	failed.Failures = 2
	failed.Spec = &gang.Spec{InfraRetries: 1}
	failed.Attempt = 2
	failed.Attempts = []gang.Attempt{
		endedAttempt(1, -time.Hour, -55*time.Minute, "rank 9 on n-3 ended in the midst of the run: killed by signal 9", 1, 0),
		endedAttempt(2, -55*time.Minute, -50*time.Minute, failed.Why, 0, 1),
	}
	done := runningGang()
	done.ID = "hill-7v7v7v7v"
	done.State = gang.Succeeded
	done.Progress = nil
	done.Lanes = nil
	done.Spec = nil
	done.Artifact = &gang.Artifact{Key: "hill-7v7v7v7v/video.mp4", SHA256: strings.Repeat("ab", 32), Bytes: 1_300_000, ContentType: "video/mp4"}
	done.Times.Ended = commandtest.MillisAfter(100 * time.Second)
	done.RunMillis = 57_689
	done.Why = ""
	done.Attempts = append(done.Attempts, endedAttempt(2, 61_003*time.Millisecond, 100*time.Second, "", 0, 1))
	return []ganginfo.Status{stopping, runningGang(), waiting, done, failed}
}

func (sched *fakeScheduler) ForceRelease(ctx context.Context, id gang.ID, by gang.Actor) (ganginfo.Status, error) {
	return sched.Hold(ctx, id, false, by)
}
