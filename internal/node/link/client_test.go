package link

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/auth/tlsconfig"
	"github.com/gangd/gangd/internal/auth/tlsconfig/tlstest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func runNode(t *testing.T, cfg ClientConfig, uuids ...string) {
	runInBackground(t, func(ctx context.Context) error {
		return RunNode(ctx, cfg, 5*time.Millisecond, Node{Hello: func() *linkpb.NodeHello { return helloOf(uuids...).GetHello() }})
	})
}

// RunKeeper does not return until an agent has read the keeper's last reports.
func TestRunKeeper_ReturnsOnceItsLastReportsAreRead(t *testing.T) {
	a := startAgent(t, "", func(s *Server) { s.SetLeader(true, "", gang.Sealed{}) })
	queue := NewQueue(1000)
	last := make(chan error, 1)
	ctx := testContext(t)
	go func() {
		hello := func() *linkpb.Admit { return &linkpb.Admit{Lane: "l", Allocation: "a"} }
		last <- RunKeeper(ctx, clientConfigFor(a.address), hello, queue, make(chan *linkpb.KeeperOrder, 100))
	}()
	await[KeeperReported](t, a.recorder, 1)
	for range 500 {
		queue.Put(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Ready{Ready: &linkpb.LaneReady{}}})
	}
	queue.Close()
	if err := <-last; err != nil {
		t.Errorf("RunKeeper = %v, want nil", err)
	}
	if received := await[KeeperReported](t, a.recorder, 0); len(received) != 501 {
		t.Errorf("%d reports were read when RunKeeper returned, want 501", len(received))
	}
}

func TestRunNode_FollowsRedirectsToLeader(t *testing.T) {
	b := startAgent(t, "", asLeader(gang.Fence{Epoch: 1, Index: 1}))
	a := startAgent(t, "", func(s *Server) { s.SetLeader(false, b.address, gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 1}}) })
	runNode(t, clientConfigFor(a.address), "u0")
	hello := await[DriverHello](t, b.recorder, 1)[0].Hello
	if !slices.Equal(hello.GpuUuids, []string{"u0"}) || hello.Protocol != Protocol {
		t.Errorf("the leader received the hello %v, want GPU u0 and the current protocol", hello)
	}
	// Agent a becomes the leader while the stream is open.
	before := len(await[DriverHello](t, a.recorder, 0))
	a.SetLeader(true, "", gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 2}})
	b.SetLeader(false, a.address, gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 2}})
	await[DriverHello](t, a.recorder, before+1)
	await[DriverGone](t, b.recorder, 1)
}

// A node that is told to reconnect returns to the same agent without an address lookup, because thousands of nodes do
// so at the same time.
func TestRunNode_ReconnectsToTheSameAgentOnRequest(t *testing.T) {
	a := startAgent(t, "", nil)
	lookups := new(atomic.Int32)
	cfg := clientConfigFor()
	cfg.Resolver = resolverFunc(func() []string {
		lookups.Add(1)
		return []string{a.address}
	})
	// The node sends heartbeats constantly, so it is also sending when its stream ends.
	node := Node{Hello: func() *linkpb.NodeHello { return &linkpb.NodeHello{GpuUuids: []string{"u0"}} }}
	runInBackground(t, func(ctx context.Context) error { return RunNode(ctx, cfg, 10*time.Microsecond, node) })
	await[DriverHello](t, a.recorder, 1)
	for term := range uint64(20) {
		a.SetLeader(true, "", gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: term + 1}})
		await[DriverHello](t, a.recorder, int(term)+2)
	}
	if n := lookups.Load(); n != 1 {
		t.Errorf("the node looked up addresses %d times, want 1", n)
	}
}

// A node stays for leaderlessFirst with an agent that knows no leader, and its leases are renewed there.
func TestClient_StaysBrieflyWithALeaderlessAgent(t *testing.T) {
	a := startAgent(t, "", func(s *Server) { s.renewEvery = 20 * time.Millisecond })
	orders := make(chan *linkpb.KeeperOrder, 100)
	runInBackground(t, func(ctx context.Context) error {
		hello := func() *linkpb.Admit { return admitOf("lane", linkpb.LaneState_LANE_STATE_BUSY).GetAdmit() }
		return RunKeeper(ctx, clientConfigFor(a.address), hello, NewQueue(10), orders)
	})
	for leases := 0; leases < 3; {
		if receiveOrder(t, orders).GetLease() != nil {
			leases++
		}
	}
	if got := await[KeeperReported](t, a.recorder, 1); len(got) != 1 {
		t.Errorf("the keeper sent its hello %d times, want 1", len(got))
	}
}

func receiveOrder(t *testing.T, orders <-chan *linkpb.KeeperOrder) *linkpb.KeeperOrder {
	t.Helper()
	select {
	case order := <-orders:
		return order
	case <-time.After(testTimeout):
		t.Fatal("timed out waiting for an order")
		return nil
	}
}

// On each new stream, the agent receives the hello, then the replayed reports, then the reports queued in the meantime.
func TestRunKeeper_ReplaysReportsAfterReconnecting(t *testing.T) {
	lead := asLeader(gang.Fence{Epoch: 1, Index: 1})
	a := startAgent(t, "", lead)
	state := new(atomic.Int32)
	state.Store(int32(linkpb.LaneState_LANE_STATE_NEW))
	queue := NewQueue(10)
	queue.Replay(func() []*linkpb.KeeperReport {
		if linkpb.LaneState(state.Load()) == linkpb.LaneState_LANE_STATE_NEW {
			return nil
		}
		return []*linkpb.KeeperReport{readyOf("again")}
	})
	runInBackground(t, func(ctx context.Context) error {
		hello := func() *linkpb.Admit { return admitOf("lane", linkpb.LaneState(state.Load())).GetAdmit() }
		return RunKeeper(ctx, clientConfigFor(a.address), hello, queue, make(chan *linkpb.KeeperOrder, 100))
	})
	await[KeeperReported](t, a.recorder, 1)
	queue.Put(readyOf("first"))
	checkReports(t, await[KeeperReported](t, a.recorder, 2), "admit NEW", "ready first")

	state.Store(int32(linkpb.LaneState_LANE_STATE_BUSY))
	a.stop()
	await[KeeperGone](t, a.recorder, 1)
	queue.Put(stepOf(7))
	restarted := startAgent(t, a.address, lead)
	// The step may have been sent on the old stream, so only the replayed reports are guaranteed.
	checkReports(t, await[KeeperReported](t, restarted.recorder, 2)[:2], "admit BUSY", "ready again")
}

func checkReports(t *testing.T, got []KeeperReported, want ...string) {
	t.Helper()
	var summaries []string
	for _, r := range got {
		switch {
		case r.Report.GetAdmit() != nil:
			summaries = append(summaries, "admit "+strings.TrimPrefix(r.Report.GetAdmit().State.String(), "LANE_STATE_"))
		case r.Report.GetReady() != nil:
			summaries = append(summaries, "ready "+r.Report.GetReady().ModelDigest)
		case r.Report.GetStep() != nil:
			summaries = append(summaries, "step "+string(rune('0'+r.Report.GetStep().I)))
		}
	}
	if !slices.Equal(summaries, want) {
		t.Errorf("the agent received %q, want %q", summaries, want)
	}
}

// Reports that are already queued when a stream starts follow the hello and the replay.
func TestRunKeeper_SendsQueuedReportsAfterTheReplay(t *testing.T) {
	queue := NewQueue(10)
	queue.Put(stepOf(1))
	queue.Put(stepOf(2))
	queue.Replay(func() []*linkpb.KeeperReport { return []*linkpb.KeeperReport{readyOf("again")} })
	a := startAgent(t, "", nil)
	runInBackground(t, func(ctx context.Context) error {
		hello := func() *linkpb.Admit { return admitOf("lane", linkpb.LaneState_LANE_STATE_BUSY).GetAdmit() }
		return RunKeeper(ctx, clientConfigFor(a.address), hello, queue, make(chan *linkpb.KeeperOrder, 100))
	})
	checkReports(t, await[KeeperReported](t, a.recorder, 4), "admit BUSY", "ready again", "step 1", "step 2")
}

// A device plugin reports each change to the leader, and resends it later.
func TestRunDevice_ReportsItsInventoryAndDisconnects(t *testing.T) {
	a := startAgent(t, "", asLeader(gang.Fence{Epoch: 1, Index: 1}))
	follower := startAgent(t, "", func(s *Server) { s.SetLeader(false, a.address, gang.Sealed{}) })
	inventory := make(chan []*linkpb.Gpu)
	cfg := clientConfigFor(follower.address)
	cfg.resendFirst = 20 * time.Millisecond
	runInBackground(t, func(ctx context.Context) error { return RunDevice(ctx, cfg, inventory) })
	inventory <- []*linkpb.Gpu{{Uuid: "u0", Healthy: true}}
	await[Inventory](t, a.recorder, 2)
	inventory <- []*linkpb.Gpu{{Uuid: "u0", Reason: "XID 79"}}
	close(inventory) // no more updates will arrive
	unhealthy := func(i Inventory) bool { return i.GPUs[0].Reason == "XID 79" }
	for n := 3; ; n++ {
		reported := await[Inventory](t, a.recorder, n)
		if first := slices.IndexFunc(reported, unhealthy); first >= 0 && len(reported) > first+2 {
			if !unhealthy(reported[first+2]) {
				t.Errorf("the resent inventory = %v, want the unhealthy GPU", reported[first+2])
			}
			break
		}
	}
	reported, _ := follower.all()
	reported = slices.DeleteFunc(reported, func(e Event) bool { _, is := e.(Inventory); return !is })
	if len(reported) > 1 { // zero is possible too, if the follower redirected quickly
		t.Errorf("the follower received more than one inventory: %v", reported)
	}
}

// An agent that knows no leader keeps a device plugin's stream open until it does. If it becomes the leader itself,
// it makes the plugin resend its report, whether or not it had already read it.
func TestRunDevice_WaitsForALeader(t *testing.T) {
	for range 20 {
		a := startAgent(t, "", nil)
		inventory := make(chan []*linkpb.Gpu, 1)
		inventory <- []*linkpb.Gpu{{Uuid: "u0"}}
		cfg := clientConfigFor(a.address)
		cfg.resendFirst = time.Hour
		runInBackground(t, func(ctx context.Context) error { return RunDevice(ctx, cfg, inventory) })
		await[Inventory](t, a.recorder, 1)
		a.SetLeader(true, "", gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 1}})
		await[Inventory](t, a.recorder, 2)
	}
}

// An agent that knows no leader may be the only one cut off from Consul, so the node tries others. The node keeps
// using it while there is no other agent, even if the address lookup fails.
func TestClient_LeavesALeaderlessAgent(t *testing.T) {
	lost := startAgent(t, "", nil)
	leader := startAgent(t, "", asLeader(gang.Fence{Epoch: 1, Index: 1}))
	lookups := new(atomic.Int32)
	cfg := clientConfigFor()
	cfg.leaderlessTimeout = 10 * time.Millisecond
	cfg.Resolver = resolverFunc(func() []string {
		switch lookups.Add(1) {
		case 1:
			return []string{lost.address}
		case 2:
			return nil
		}
		return []string{lost.address, leader.address}
	})
	runNode(t, cfg, "u0")
	await[DriverHello](t, lost.recorder, 2)
	await[DriverHello](t, leader.recorder, 1)
}

// resolverFunc adapts a function to the Resolver interface.
type resolverFunc func() []string

func (f resolverFunc) Addresses(context.Context) ([]string, error) { return f(), nil }

// A node quickly leaves an address that accepts connections but never responds, as a frozen process does.
func TestClient_LeavesAnUnresponsiveAddress(t *testing.T) {
	unresponsive, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer unresponsive.Close()
	a := startAgent(t, "", nil)
	lookups := new(atomic.Int32)
	cfg := clientConfigFor()
	cfg.deadAfter = 50 * time.Millisecond
	cfg.Resolver = resolverFunc(func() []string {
		if lookups.Add(1) == 1 {
			return []string{unresponsive.Addr().String()}
		}
		return []string{a.address}
	})
	runNode(t, cfg, "u0")
	started := time.Now()
	await[DriverHello](t, a.recorder, 1)
	if took := time.Since(started); took > 10*time.Second {
		t.Errorf("the node took %s to leave an unresponsive address", took)
	}
}

// A node that cannot reach any agent logs that once. gangd itself can only see that the node is silent.
func TestClient_LogsAnUnreachableAgentOnce(t *testing.T) {
	ca := tlstest.New(t)
	cert, key := ca.Issue("gangd")
	tlsConfig, err := tlsconfig.Files{Cert: cert, Key: key}.Server("h2", "", hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	r := newRecorder()
	a := serveAgent(t, NewServer(hclog.NewNullLogger(), r.observe, Guard{TLS: tlsConfig}), r)
	lines := make(chan string, 100)
	cfg := clientConfigFor(a.address) // without TLS
	cfg.deadAfter = 20 * time.Millisecond
	cfg.Log = hclog.New(&hclog.LoggerOptions{Level: hclog.Warn, Output: lineWriter(lines)})
	runNode(t, cfg, "u0")
	select {
	case line := <-lines:
		if !strings.Contains(line, "gangd_ca_file") || !strings.Contains(line, a.address) {
			t.Errorf("log line = %s, want the address and gangd_ca_file", line)
		}
	case <-testContext(t).Done():
		t.Fatal("the node logged nothing")
	}
	select {
	case line := <-lines:
		t.Errorf("the node logged a second line: %s", line)
	case <-time.After(300 * time.Millisecond):
	}
}

type lineWriter chan string

func (w lineWriter) Write(line []byte) (int, error) {
	w <- string(line)
	return len(line), nil
}

// A node leaves an agent that responded once and then stopped responding.
func TestClient_LeavesAnAgentThatStopsResponding(t *testing.T) {
	a := startAgent(t, "", func(s *Server) { s.renewEvery = time.Hour })
	cfg := clientConfigFor(a.address)
	cfg.deadAfter = 50 * time.Millisecond
	runInBackground(t, func(ctx context.Context) error {
		hello := func() *linkpb.Admit { return admitOf("lane", linkpb.LaneState_LANE_STATE_NEW).GetAdmit() }
		return RunKeeper(ctx, cfg, hello, NewQueue(1), make(chan *linkpb.KeeperOrder, 100))
	})
	await[KeeperReported](t, a.recorder, 2)
}

// Followers consider a frozen or dead agent the leader until it has lost the lock. A node that detected the failure
// earlier follows their redirects only after a delay.
func TestClient_DelaysRedirectsToAFailedAgent(t *testing.T) {
	for name, serveConn := range map[string]func(net.Conn){
		"stopped": func(c net.Conn) { _, _ = io.Copy(io.Discard, c) }, // until the node gives up
		"dead":    func(c net.Conn) { _ = c.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			gone, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer gone.Close()
			a := startAgent(t, "", func(s *Server) { s.SetLeader(false, gone.Addr().String(), gang.Sealed{}) })
			cfg := clientConfigFor(a.address)
			cfg.deadAfter = 600 * time.Millisecond
			runNode(t, cfg, "u0")
			var leftAt time.Time
			for attempt := range 2 {
				conn, err := gone.Accept()
				if err != nil {
					t.Fatal(err)
				}
				if elapsed := time.Since(leftAt); attempt > 0 && elapsed < cfg.deadAfter/2 {
					t.Errorf("the node returned to the failed agent after only %s", elapsed)
				}
				serveConn(conn)
				leftAt = time.Now()
			}
			await[DriverHello](t, a.recorder, 2)
		})
	}
}

func TestQueueLimits(t *testing.T) {
	for _, c := range []struct {
		name    string
		put     []*linkpb.KeeperReport
		want    []string
		dropped int
	}{
		{"reports within the limit keep their order", reports(stepOf(1), readyOf("a"), stepOf(2)), []string{"step 1", "ready a", "step 2"}, 0},
		{"the oldest step is dropped", reports(readyOf("a"), stepOf(1), stepOf(2), readyOf("b")), []string{"ready a", "step 2", "ready b"}, 1},
		{"a new step displaces the oldest", reports(stepOf(1), stepOf(2), stepOf(3), stepOf(4), stepOf(5)), []string{"step 3", "step 4", "step 5"}, 2},
		{"essential reports displace all progress reports", reports(stageOf("a"), missedOf(1), stageOf("b"), readyOf("a"), readyOf("b"), readyOf("c")), []string{"ready a", "ready b", "ready c"}, 3},
		{"without steps the newest is refused", reports(readyOf("a"), readyOf("b"), readyOf("c"), readyOf("d"), stepOf(1)), []string{"ready a", "ready b", "ready c"}, 2},
	} {
		q := NewQueue(3)
		for _, r := range c.put {
			q.Put(r)
		}
		got, err := q.take(testContext(t))
		if err != nil {
			t.Fatal(err)
		}
		var reported []KeeperReported
		for _, r := range got {
			reported = append(reported, KeeperReported{keeperNamed("lane"), r})
		}
		t.Run(c.name, func(t *testing.T) { checkReports(t, reported, c.want...) })
		if q.Dropped() != c.dropped {
			t.Errorf("%s: %d were dropped, want %d", c.name, q.Dropped(), c.dropped)
		}
	}
}

func reports(r ...*linkpb.KeeperReport) []*linkpb.KeeperReport { return r }

func stageOf(name string) *linkpb.KeeperReport {
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Stage{Stage: &linkpb.Stage{Stage: name}}}
}

func missedOf(done uint32) *linkpb.KeeperReport {
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Missed{Missed: &linkpb.SaveMissed{Done: done}}}
}

func TestQueue_TakeBlocksWhileEmpty(t *testing.T) {
	q := NewQueue(3)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if got, err := q.take(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("take = %v, %v", got, err)
	}
	go q.Put(readyOf("a"))
	if got, err := q.take(testContext(t)); err != nil || len(got) != 1 {
		t.Errorf("take = %v, %v", got, err)
	}
}

func TestConsulCatalog(t *testing.T) {
	consul := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/catalog/service/"+gang.LinkService || r.Header.Get("X-Consul-Token") != "for-nodes" {
			http.NotFound(w, r)
			return
		}
		_, _ = w.Write([]byte(`[{"Address":"10.0.0.1","ServicePort":4751},{"Address":"10.0.0.1","ServiceAddress":"10.0.0.2","ServicePort":4761},{"ServiceAddress":"fd00::1","ServicePort":4751}]`))
	}))
	defer consul.Close()
	t.Setenv("CONSUL_HTTP_TOKEN", "of-another")
	want := []string{"10.0.0.1:4751", "10.0.0.2:4761", "[fd00::1]:4751"}
	if got, err := ConsulCatalog(consul.URL, "for-nodes").Addresses(testContext(t)); err != nil || !slices.Equal(got, want) {
		t.Errorf("found %v, %v, want %v", got, err, want)
	}
	t.Setenv("CONSUL_HTTP_TOKEN", "for-nodes")
	if got, err := ConsulCatalog(consul.URL, "").Addresses(testContext(t)); err != nil || !slices.Equal(got, want) {
		t.Errorf("with the token of the environment: found %v, %v, want %v", got, err, want)
	}
}

// A node that cannot find gangd for an hour sends a thousand queries, so none may leak a connection.
func TestConsulCatalog_ClosesItsConnections(t *testing.T) {
	var open atomic.Int32
	closed := make(chan struct{}, 100)
	consul := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("[]")) }))
	consul.Config.ConnState = func(_ net.Conn, s http.ConnState) {
		switch s {
		case http.StateNew:
			open.Add(1)
		case http.StateClosed:
			open.Add(-1)
			closed <- struct{}{}
		}
	}
	consul.Start()
	defer consul.Close()
	resolver := ConsulCatalog(consul.URL, "")
	const queries = 20
	for range queries {
		if _, err := resolver.Addresses(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for range queries {
		select {
		case <-closed:
		case <-time.After(testTimeout):
			t.Fatalf("%d connections are left open", open.Load())
		}
	}
}

func TestChain(t *testing.T) {
	broken := brokenResolver{errors.New("Consul is away")}
	got, err := Chain(broken, Static([]string{"a:1"}), Static([]string{"b:1"})).Addresses(testContext(t))
	if err != nil || !slices.Equal(got, []string{"a:1", "b:1"}) {
		t.Errorf("addresses = %v, %v; want those of the two working resolvers", got, err)
	}
	_, err = Chain(broken, Static(nil)).Addresses(testContext(t))
	if !errors.Is(err, broken.err) || !strings.Contains(err.Error(), "gangd_addrs") {
		t.Errorf("without any address: %v, want the cause and what to set", err)
	}
}

type brokenResolver struct{ err error }

func (r brokenResolver) Addresses(context.Context) ([]string, error) { return nil, r.err }
