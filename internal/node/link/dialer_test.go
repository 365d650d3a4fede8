package link

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
)

type countingListener struct {
	net.Listener
	accepted atomic.Int32
}

func (l *countingListener) Accept() (net.Conn, error) {
	defer l.accepted.Add(1)
	return l.Listener.Accept()
}

func TestDialer_ElectionNeedsOneConnection(t *testing.T) {
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &countingListener{Listener: raw}
	r := newRecorder()
	s := NewServer(hclog.NewNullLogger(), r.observe, Guard{})
	runInBackground(t, func(ctx context.Context) error { return s.Serve(ctx, l) })
	cfg := clientConfigFor(l.Addr().String())
	cfg.leaderlessTimeout = 20 * time.Millisecond
	runNode(t, cfg, "u0")
	await[DriverHello](t, r, 3) // the node keeps returning to the leaderless agent
	for range 3 {
		hellos := len(await[DriverHello](t, r, 0))
		s.SetLeader(true, "", gang.Sealed{})
		await[DriverHello](t, r, hellos+1)
	}
	if n := l.accepted.Load(); n != 1 {
		t.Errorf("%d connections, want 1", n)
	}
}
