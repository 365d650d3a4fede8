package link

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// testTimeout limits every wait in these tests.
const testTimeout = 20 * time.Second

// recorder collects a server's events.
type recorder struct {
	mu      sync.Mutex
	events  []Event
	changed chan struct{}
}

func newRecorder() *recorder { return &recorder{changed: make(chan struct{})} }

func (r *recorder) observe(e Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = append(r.events, e)
	close(r.changed)
	r.changed = make(chan struct{})
}

func (r *recorder) all() ([]Event, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]Event(nil), r.events...), r.changed
}

// await waits until n events of type E have been observed, and returns them.
func await[E Event](t *testing.T, r *recorder, n int) []E {
	t.Helper()
	timeout := time.After(testTimeout)
	for {
		events, changed := r.all()
		var out []E
		for _, e := range events {
			if e, ok := e.(E); ok {
				out = append(out, e)
			}
		}
		if len(out) >= n {
			return out
		}
		select {
		case <-changed:
		case <-timeout:
			t.Fatalf("%d events %T were observed, want %d; all: %v", len(out), *new(E), n, events)
		}
	}
}

// agent is a server that listens on loopback.
type agent struct {
	*Server
	*recorder
	address string
	stop    func()
}

// startAgent serves at address, or at a free port if address is empty. If change is not nil, it configures the server first.
func startAgent(t *testing.T, address string, change func(*Server)) *agent {
	t.Helper()
	if address == "" {
		address = "127.0.0.1:0"
	}
	r := newRecorder()
	s := NewServer(hclog.NewNullLogger(), r.observe, Guard{})
	if change != nil {
		change(s)
	}
	return serveAt(t, address, s, r)
}

func serveAgent(t *testing.T, s *Server, r *recorder) *agent { return serveAt(t, "127.0.0.1:0", s, r) }

func serveAt(t *testing.T, address string, s *Server, r *recorder) *agent {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- s.Serve(ctx, l) }()
	var once sync.Once
	stop := func() {
		once.Do(func() {
			cancel()
			if err := <-served; err != nil {
				t.Errorf("Serve: %v", err)
			}
		})
	}
	t.Cleanup(stop)
	return &agent{s, r, l.Addr().String(), stop}
}

func asLeader(f gang.Fence) func(*Server) {
	return func(s *Server) { s.SetLeader(true, "", gang.Sealed{Fence: f}) }
}

// dial returns a raw gRPC client for the agent.
func dial(t *testing.T, address string) linkpb.LinkClient {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return linkpb.NewLinkClient(conn)
}

// runInBackground starts a client, and stops it when the test ends.
func runInBackground(t *testing.T, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
}

func clientConfigFor(addresses ...string) ClientConfig {
	return ClientConfig{Resolver: Static(addresses), Log: hclog.NewNullLogger()}
}

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

// keeper is a keeper stream that the test drives directly.
type keeper struct {
	t *testing.T
	grpc.BidiStreamingClient[linkpb.KeeperReport, linkpb.KeeperOrder]
}

// openKeeper sends the hello for a lane, and returns once the agent has observed it.
func openKeeper(t *testing.T, a *agent, lane string, state linkpb.LaneState, uuids ...string) *keeper {
	t.Helper()
	stream, err := dial(t, a.address).Keeper(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	k := &keeper{t, stream}
	before := len(await[KeeperReported](t, a.recorder, 0))
	k.sendReport(admitOf(lane, state, uuids...))
	await[KeeperReported](t, a.recorder, before+1)
	return k
}

func (k *keeper) sendReport(r *linkpb.KeeperReport) {
	k.t.Helper()
	if err := k.Send(r); err != nil {
		k.t.Fatal(err)
	}
}

// next returns the next order that is not a Leader message.
func (k *keeper) next() *linkpb.KeeperOrder {
	k.t.Helper()
	for {
		order, err := k.Recv()
		if err != nil {
			k.t.Fatal(err)
		}
		if order.GetLeader() == nil {
			return order
		}
	}
}

func admitOf(lane string, state linkpb.LaneState, uuids ...string) *linkpb.KeeperReport {
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Admit{Admit: &linkpb.Admit{Protocol: Protocol, Lane: lane, State: state, GpuUuids: uuids}}}
}

func stepOf(i uint32) *linkpb.KeeperReport {
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Step{Step: &linkpb.Step{I: i}}}
}

func readyOf(digest string) *linkpb.KeeperReport {
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Ready{Ready: &linkpb.LaneReady{ModelDigest: digest}}}
}

func helloOf(uuids ...string) *linkpb.NodeReport {
	return &linkpb.NodeReport{Hello: &linkpb.NodeHello{Protocol: Protocol, GpuUuids: uuids}}
}

func keeperNamed(lane gang.LaneID) Keeper { return Keeper{Lane: lane} }
