package agent

import (
	"context"
	"errors"
	"net"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/consul"
)

// Consul may report the next leader before the loop has noticed that it is deposed. It may also report the previous
// leader after the loop has started leading.
func TestAgent_AnnouncesTheLeaderToNodes(t *testing.T) {
	other := consul.Leadership{Identity: consul.Identity{Name: "b", LinkAddr: "10.0.0.2:4751"}, Held: true}
	term := gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 9}}
	for name, c := range map[string]struct {
		events  func(*agent, func(consul.Leadership))
		self    bool
		address string
		index   uint64
	}{
		"Consul reports the next leader before the term ends": {func(a *agent, notify func(consul.Leadership)) {
			a.setLeading(true, term)
			notify(other)
			a.setLeading(false, gang.Sealed{})
		}, false, other.LinkAddr, 0},
		"Consul reports stale leadership after the term starts": {func(a *agent, notify func(consul.Leadership)) {
			a.setLeading(true, term)
			notify(consul.Leadership{})
		}, true, "", term.Index},
		"no leader": {func(a *agent, notify func(consul.Leadership)) { notify(consul.Leadership{}) }, false, "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			a := &agent{cfg: &config.Agent{Link: config.Link{Advertise: "10.0.0.1:4751"}}}
			a.link = link.NewServer(hclog.NewNullLogger(), func(link.Event) {}, link.Guard{})
			c.events(a, a.setConsulLeader)
			l := announcedLeader(t, a.link)
			if l.Self != c.self || l.Address != c.address || l.Fence.GetIndex() != c.index {
				t.Errorf("the wrong leader was announced to nodes: %v", l)
			}
		})
	}
}

// announcedLeader returns the Leader message that a node receives at the start of a stream.
func announcedLeader(t *testing.T, s *link.Server) *linkpb.Leader {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	go s.Serve(ctx, l)
	conn, err := grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	stream, err := linkpb.NewLinkClient(conn).Device(ctx)
	if err != nil {
		t.Fatal(err)
	}
	order, err := stream.Recv()
	if err != nil {
		t.Fatal(err)
	}
	return order.GetLeader()
}

// A gang that runs again after Consul was restored from a snapshot keeps its first result.
func TestPublisher_KeepsTheFirstResult(t *testing.T) {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	const key = "gangs/a-00000000.json"
	first := msg.Manifest{Gang: "a-00000000", Attempt: 1, Fence: gang.Fence{Epoch: 1, Index: 9}}
	again := first
	others := first
	again.Attempt = 2
	others.Gang = "b-00000000"
	for _, m := range []msg.Manifest{first, first, again} {
		if published, err := (publisher{store}).Publish(t.Context(), key, m); !reflect.DeepEqual(published, first) || err != nil {
			t.Errorf("Publish(%+v) = %+v, %v; want the first manifest", m, published, err)
		}
	}
	if _, err := (publisher{store}).Publish(t.Context(), key, others); !errors.Is(err, msg.ErrPublished) {
		t.Errorf("Publish over another gang's manifest = %v, want ErrPublished", err)
	}
}
