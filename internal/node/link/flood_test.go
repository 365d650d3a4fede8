package link

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/auth/connlimit"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// A client that is not admitted must not keep its connection, because each one uses a file descriptor of the agent.
func TestServer_ClosesConnectionWithoutStream(t *testing.T) {
	r := newRecorder()
	a := serveAgent(t, newServer(hclog.NewNullLogger(), r.observe, Guard{}, 50*time.Millisecond), r)
	conn, err := grpc.NewClient("passthrough:///"+a.address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx := testContext(t)
	conn.Connect()
	for _, want := range []connectivity.State{connectivity.Ready, connectivity.Idle} {
		for state := conn.GetState(); state != want; state = conn.GetState() {
			if !conn.WaitForStateChange(ctx, state) {
				t.Fatalf("connection state = %s, want %s", state, want)
			}
		}
	}
}

// A stolen token can open no more streams than its node needs.
func TestServer_LimitsStreamsPerNode(t *testing.T) {
	credentials := newTokens(t)
	a := startAgent(t, "", guardedBy(Guard{Gate: credentials.gate}))
	a.streams = connlimit.New(2)
	for n, want := range []codes.Code{codes.OK, codes.OK, codes.ResourceExhausted} {
		if _, err := openWithToken(t, a, credentials.secrets["noden1"], fmt.Sprint("lane-", n)); status.Code(err) != want {
			t.Errorf("stream %d: %v", n+1, err)
		}
	}
	if _, err := openWithToken(t, a, credentials.secrets["node"], "lane-9"); err != nil {
		t.Errorf("a stream with another token was refused: %v", err)
	}
}

// Invented GPUs use the agent's memory, so a host's GPUs are limited both per report and over time.
func TestServer_LimitsGPUsPerHost(t *testing.T) {
	a := startAgent(t, "", nil)
	invented := 0
	invent := func(n int) []string {
		out := []string{"u0"}
		for ; len(out) < n; invented++ {
			out = append(out, fmt.Sprint("made-up-", invented))
		}
		return out
	}
	sendHello := func(uuids []string) error {
		node, err := dial(t, a.address).Node(testContext(t))
		if err := errors.Join(err, node.Send(helloOf(uuids...))); err != nil {
			t.Fatal(err)
		}
		_, err = node.Recv()
		return err
	}
	if err := sendHello(invent(cluster.MaxGPUsPerNode + 1)); status.Code(err) != codes.InvalidArgument {
		t.Errorf("a hello with too many GPUs: %v, want InvalidArgument", err)
	}
	var err error
	for n := 0; err == nil && n < 10; n++ {
		err = sendHello(invent(cluster.MaxGPUsPerNode))
	}
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("repeated hellos with new GPUs: %v, want ResourceExhausted", err)
	}
	a.Server.mu.Lock()
	defer a.Server.mu.Unlock()
	if n := len(a.hosts.byUUID); n > maxHostGPUs {
		t.Errorf("the index holds %d GPUs, want at most maxHostGPUs", n)
	}
}

// Invented hosts soon become silent, and only a limited number of silent hosts are kept.
func TestHostIndex_EvictsSilentHostsOverTheLimit(t *testing.T) {
	s, _ := newIdleServer()
	for n := range maxKnownGPUs + 10 {
		s.join([]string{fmt.Sprint("u", n)})
	}
	s.markSilent(time.Now().Add(time.Hour))
	if n := len(s.hosts.byUUID); n != maxKnownGPUs {
		t.Errorf("%d GPUs are remembered, want %d", n, maxKnownGPUs)
	}
}

// A node may be down for so long that the link evicts it. The server's owner still considers it silent, and would
// never use it again without a HostResponsive event.
func TestHostIndex_ReportsAnEvictedHostThatReturns(t *testing.T) {
	s, r := newIdleServer()
	s.join([]string{"u0", "u1"})
	s.markSilent(time.Now().Add(time.Minute))
	s.markSilent(time.Now().Add(2 * evictAfter))
	if _, known := s.LastContact("u0"); known {
		t.Fatal("the silent host was not evicted")
	}
	s.join([]string{"u0", "u1"})
	if events := await[HostResponsive](t, r, 1); !slices.Equal(events[0].UUIDs, []string{"u0", "u1"}) {
		t.Errorf("HostResponsive events = %v, want [u0 u1]", events)
	}
	s.join([]string{"u0", "u1"})
	if events := await[HostResponsive](t, r, 1); len(events) != 1 {
		t.Errorf("HostResponsive was emitted %d times, want 1", len(events))
	}
}
