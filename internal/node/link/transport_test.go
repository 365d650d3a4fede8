package link

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// emptySettings is the SETTINGS frame that completes a client's preface.
const emptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"

func agentWithIdleTimeout(t *testing.T, idle time.Duration) *agent {
	r := newRecorder()
	return serveAgent(t, newServer(hclog.NewNullLogger(), r.observe, Guard{}, idle), r)
}

func dialRaw(t *testing.T, a *agent, send string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", a.address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(testTimeout))
	_, _ = io.WriteString(conn, send) // the server may have closed it already
	return conn
}

func awaitClosed(t *testing.T, conn net.Conn) {
	t.Helper()
	if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection stays open")
	}
}

func TestTransport_DisconnectsSilentClients(t *testing.T) {
	a := agentWithIdleTimeout(t, 100*time.Millisecond)
	for _, sent := range []string{"", http2.ClientPreface[:9], http2.ClientPreface + emptySettings} {
		awaitClosed(t, dialRaw(t, a, sent))
	}
	stream, err := dial(t, a.address).Node(testContext(t))
	if err == nil {
		_, err = stream.Recv()
	}
	if status.Code(err) != codes.Unavailable {
		t.Errorf("a stream without a first message ended with %v", err)
	}
}

func TestTransport_ActiveStreamsOutliveIdleTimeout(t *testing.T) {
	t.Parallel()
	a := agentWithIdleTimeout(t, 2*time.Second)
	k := openKeeper(t, a, "lane", linkpb.LaneState_LANE_STATE_IDLE)
	awaitClosed(t, dialRaw(t, a, ""))
	k.sendReport(stepOf(1))
	await[KeeperReported](t, a.recorder, 2)
}

func TestTransport_DisconnectsPingFloods(t *testing.T) {
	conn := dialRaw(t, agentWithIdleTimeout(t, time.Hour), http2.ClientPreface+emptySettings)
	frames := http2.NewFramer(conn, nil)
	for range 100 {
		_ = frames.WritePing(false, [8]byte{})
	}
	awaitClosed(t, conn)
}

func TestTransport_AllowsOneStreamPerConnection(t *testing.T) {
	client := dial(t, startAgent(t, "", nil).address)
	if _, err := client.Device(testContext(t)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := client.Device(ctx); status.Code(err) != codes.DeadlineExceeded {
		t.Errorf("a second stream: %v, want it to wait", err)
	}
}

func TestTransport_RefusesOversizedHeaders(t *testing.T) {
	ctx := metadata.AppendToOutgoingContext(testContext(t), tokenHeader, strings.Repeat("x", maxHeaderBytes))
	stream, err := dial(t, startAgent(t, "", nil).address).Device(ctx)
	if err == nil {
		_, err = stream.Recv()
	}
	if status.Code(err) != codes.Internal {
		t.Errorf("the stream ended with %v", err)
	}
}

func TestTransport_DisconnectsClientsThatDoNotRead(t *testing.T) {
	t.Parallel()
	a := startAgent(t, "", func(s *Server) { s.renewEvery = time.Hour })
	stream, err := dial(t, a.address).Keeper(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	(&keeper{t, stream}).sendReport(admitOf("lane", linkpb.LaneState_LANE_STATE_IDLE))
	await[KeeperReported](t, a.recorder, 1)
	run := &linkpb.Run{Params: make([]byte, 512<<10)}
	for range maxQueuedOrders {
		a.Send(keeperNamed("lane"), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: run}})
	}
	await[KeeperGone](t, a.recorder, 1)
}

func TestTransport_ShutdownDoesNotWaitForHandshake(t *testing.T) {
	a := agentWithIdleTimeout(t, time.Hour)
	conn := dialRaw(t, a, "")
	if _, err := conn.Read(make([]byte, 1)); err != nil { // the server's SETTINGS
		t.Fatal(err)
	}
	go a.stop()
	awaitClosed(t, conn)
}
