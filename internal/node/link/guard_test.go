package link

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/tlsconfig"
	"github.com/gangd/gangd/internal/auth/tlsconfig/tlstest"
	"github.com/gangd/gangd/internal/auth/tokens"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func writeToken(t *testing.T, secret string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(path, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// testTokens holds the tokens of these tests, their secrets, and a gate that accepts them.
type testTokens struct {
	gate    *tokens.Gate
	records []auth.Record
	secrets map[string]string
}

func newTokens(t *testing.T) *testTokens {
	t.Helper()
	g, err := tokens.New(writeToken(t, strings.Repeat("op", 20)), hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	out := &testTokens{gate: g, secrets: map[string]string{"operator": strings.Repeat("op", 20), "nobody": ""}}
	for i, token := range []auth.Token{{Role: auth.Node}, {Role: auth.Node, Node: "n1"}, {Role: auth.Tenant, Tenant: "acme"}} {
		record, secret := auth.New(token, [auth.RandomBytes]byte{byte(i + 1)})
		out.records = append(out.records, record)
		out.secrets[string(token.Role)+token.Node] = secret
	}
	g.Set(out.records)
	return out
}

func guardedBy(g Guard) func(*Server) {
	return func(s *Server) {
		s.guard = g
		s.SetLeader(true, "", gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 1}})
	}
}

// openWithToken opens a keeper's stream with a token, and returns the stream and its first error.
func openWithToken(t *testing.T, a *agent, secret, lane string, uuids ...string) (linkpb.Link_KeeperClient, error) {
	t.Helper()
	ctx := testContext(t)
	if secret != "" {
		var err error
		ctx, err = (Credentials{TokenFile: writeToken(t, secret)}).withToken(ctx)
		if err != nil {
			t.Fatal(err)
		}
	}
	stream, err := dial(t, a.address).Keeper(ctx)
	if err != nil {
		t.Fatal(err)
	}
	_ = stream.Send(admitOf(lane, linkpb.LaneState_LANE_STATE_BUSY, uuids...)) // the stream may already have been refused
	_, err = stream.Recv()
	return stream, err
}

// Only clients with a node token can open a stream.
func TestGuard_RequiresNodeToken(t *testing.T) {
	credentials := newTokens(t)
	a := startAgent(t, "", guardedBy(Guard{Gate: credentials.gate}))
	for client, want := range map[string]codes.Code{
		"nobody": codes.Unauthenticated, "tenant": codes.PermissionDenied, "operator": codes.PermissionDenied, "node": codes.OK, "noden1": codes.OK,
	} {
		if _, err := openWithToken(t, a, credentials.secrets[client], "lane-"+client); status.Code(err) != want {
			t.Errorf("%s: %v, want %s", client, err, want)
		}
	}
	if reports := await[KeeperReported](t, a.recorder, 2); len(reports) != 2 {
		t.Errorf("%d keepers were accepted, want 2", len(reports))
	}
}

// A stream ends when its token is revoked, and a new stream with that token is refused.
func TestGuard_EndsTheStreamOfARevokedToken(t *testing.T) {
	credentials := newTokens(t)
	a := startAgent(t, "", guardedBy(Guard{Gate: credentials.gate}))
	stream, err := openWithToken(t, a, credentials.secrets["node"], "lane")
	if err != nil {
		t.Fatal(err)
	}
	credentials.gate.Set(credentials.records[1:])
	for err == nil {
		_, err = stream.Recv()
	}
	if status.Code(err) != codes.Unauthenticated {
		t.Errorf("the stream ended with %v, want Unauthenticated", err)
	}
	await[KeeperGone](t, a.recorder, 1)
}

// owners returns a Guard.Owns function for a map from GPUs and lanes to their nodes.
func owners(of map[string]string) func(context.Context, string, gang.LaneID, []string) error {
	return func(_ context.Context, node string, lane gang.LaneID, uuids []string) error {
		for _, what := range append(slices.Clone(uuids), string(lane)) {
			if owner := of[what]; owner != "" && owner != node {
				return fmt.Errorf("%s is of %s", what, owner)
			}
		}
		return nil
	}
}

// One node's token cannot claim another node's lanes or GPUs, and the attempt does not disturb the real keeper's stream.
func TestGuard_NodeTokenCannotClaimAnotherNode(t *testing.T) {
	credentials := newTokens(t)
	var refused atomic.Int32
	a := startAgent(t, "", guardedBy(Guard{
		Gate: credentials.gate, Owns: owners(map[string]string{"u1": "n1", "lane-1": "n1", "u2": "n2", "lane-2": "n2"}),
		Refused: func(auth.Token, string, error) { refused.Add(1) },
	}))
	victim, err := openWithToken(t, a, credentials.secrets["node"], "lane-2", "u2")
	if err != nil {
		t.Fatal(err)
	}
	stolenToken := credentials.secrets["noden1"]
	if _, err := openWithToken(t, a, stolenToken, "lane-1", "u1"); err != nil {
		t.Errorf("the node's claim to its own lane was refused: %v", err)
	}
	for what, claim := range map[string][2]string{"another node's lane": {"lane-2", "u1"}, "another node's GPU": {"lane-1", "u2"}} {
		if _, err := openWithToken(t, a, stolenToken, claim[0], claim[1]); status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s: %v", what, err)
		}
	}
	ctx, err := (Credentials{TokenFile: writeToken(t, stolenToken)}).withToken(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	node, err := dial(t, a.address).Node(ctx)
	if err == nil {
		err = node.Send(helloOf("u1", "u2"))
	}
	if err == nil {
		_, err = node.Recv()
	}
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("a driver plugin that claims another node's GPUs: %v, want PermissionDenied", err)
	}
	device, err := dial(t, a.address).Device(ctx)
	if err == nil {
		err = device.Send(&linkpb.DeviceReport{Protocol: Protocol, Gpus: []*linkpb.Gpu{{Uuid: "u2"}}})
	}
	for err == nil { // any client receives the Leader message
		_, err = device.Recv()
	}
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("a device plugin that claims another node's GPU: %v, want PermissionDenied", err)
	}
	if refused.Load() != 4 {
		t.Errorf("Refused was called %d times, want 4", refused.Load())
	}
	if !a.Send(keeperNamed("lane-2"), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Close{Close: &linkpb.Close{}}}) {
		t.Error("the keeper lost its stream")
	}
	for order, err := victim.Recv(); order.GetClose() == nil; order, err = victim.Recv() {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A node that disconnects before the ownership check has finished is not reported as refused.
func TestGuard_DisconnectIsNotReportedAsARefusal(t *testing.T) {
	ctx, disconnect := context.WithCancel(context.WithValue(t.Context(), principalKey{}, principal{node: "n1"}))
	s := NewServer(hclog.NewNullLogger(), func(Event) {}, Guard{
		Owns: func(ctx context.Context, _ string, _ gang.LaneID, _ []string) error {
			disconnect()
			return ctx.Err()
		},
		Refused: func(_ auth.Token, _ string, err error) { t.Errorf("the disconnect was reported as a refusal: %v", err) },
	})
	if err := s.authorizeClaim(ctx, "lane", nil); !errors.Is(err, context.Canceled) {
		t.Errorf("authorizeClaim = %v, want context.Canceled", err)
	}
}

// The ownership check can be slow. A plugin that disconnects and reconnects during it must not be registered twice.
func TestGuard_DetectsADisconnectDuringTheOwnershipCheck(t *testing.T) {
	credentials := newTokens(t)
	checkStarted := make(chan struct{}, 1)
	checkEnded := make(chan struct{}, 1)
	a := startAgent(t, "", guardedBy(Guard{Gate: credentials.gate, Owns: func(ctx context.Context, _ string, _ gang.LaneID, _ []string) error {
		checkStarted <- struct{}{}
		<-ctx.Done()
		checkEnded <- struct{}{}
		return ctx.Err()
	}}))
	ctx, err := (Credentials{TokenFile: writeToken(t, credentials.secrets["noden1"])}).withToken(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	ctx, disconnect := context.WithCancel(ctx)
	node, err := dial(t, a.address).Node(ctx)
	if err := errors.Join(err, node.Send(helloOf("u1")), node.Send(new(linkpb.NodeReport))); err != nil {
		t.Fatal(err)
	}
	<-checkStarted
	disconnect()
	select {
	case <-checkEnded:
	case <-time.After(testTimeout):
		t.Error("the ownership check continued after the disconnect")
	}
}

// Nodes connect over TLS, and present a certificate if the agent requires one. The certificate's name identifies the node.
func TestServer_TLS(t *testing.T) {
	ca := tlstest.New(t)
	cert, key := ca.Issue("gangd")
	nodeCert, nodeKey := ca.Issue("n1")
	cfg, err := tlsconfig.Files{Cert: cert, Key: key}.Server("h2", ca.File, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	r := newRecorder()
	own := owners(map[string]string{"u1": "n1", "u2": "n2"})
	a := serveAgent(t, NewServer(hclog.NewNullLogger(), r.observe, Guard{TLS: cfg, Owns: own}), r)
	with := func(c Credentials) ClientConfig {
		out := clientConfigFor(a.address)
		out.Credentials = c
		return out
	}
	connect := func(c Credentials) linkpb.LinkClient {
		transport, err := c.transport(a.address)
		if err != nil {
			t.Fatal(err)
		}
		conn, err := grpc.NewClient("passthrough:///"+a.address, transport, grpc.WithNoProxy())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return linkpb.NewLinkClient(conn)
	}
	good := Credentials{CAFile: ca.File, ServerName: "gangd", CertFile: nodeCert, KeyFile: nodeKey}
	runNode(t, with(good), "u1")
	await[DriverHello](t, r, 1)
	for name, c := range map[string]Credentials{
		"plain": {}, "without a certificate": {CAFile: ca.File}, "trusting a different CA": {CAFile: tlstest.New(t).File, CertFile: nodeCert, KeyFile: nodeKey},
	} {
		stream, err := connect(c).Device(testContext(t))
		if err == nil {
			_, err = stream.Recv()
		}
		if status.Code(err) != codes.Unavailable {
			t.Errorf("%s: %v", name, err)
		}
	}
	stream, err := connect(good).Node(testContext(t))
	if err == nil {
		err = stream.Send(helloOf("u2"))
	}
	if err == nil {
		_, err = stream.Recv()
	}
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("claiming n2's GPU with n1's certificate: %v, want PermissionDenied", err)
	}
}

// The message size limit applies to every node.
func TestServer_RejectsOversizedMessages(t *testing.T) {
	a := startAgent(t, "", nil)
	conn, err := grpc.NewClient("passthrough:///"+a.address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for size, want := range map[int]codes.Code{2 * maxMessageBytes: codes.ResourceExhausted, 2 * maxIDBytes: codes.InvalidArgument} {
		stream, err := linkpb.NewLinkClient(conn).Keeper(testContext(t))
		if err != nil {
			t.Fatal(err)
		}
		admit := admitOf("lane", linkpb.LaneState_LANE_STATE_NEW)
		admit.GetAdmit().Allocation = strings.Repeat("x", size)
		_ = stream.Send(admit)
		_, err = stream.Recv()
		if status.Code(err) != want {
			t.Errorf("an allocation ID of %d bytes got the wrong status: %v", size, err)
		}
	}
}
