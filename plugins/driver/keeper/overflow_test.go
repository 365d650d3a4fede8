package keeper

import (
	"bytes"
	"context"
	"net"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// Each overflow is logged once, when the next stream starts.
func TestReplay_LogsDroppedReports(t *testing.T) {
	var log bytes.Buffer
	k := &keeper{queue: link.NewQueue(2), log: hclog.New(&hclog.LoggerOptions{Output: &log})}
	overflow := func(reports int) {
		for range reports {
			k.queue.Put(&linkpb.KeeperReport{})
		}
	}
	for _, c := range []struct {
		reports int
		want    string
	}{{2, ""}, {3, "dropped=3"}, {0, ""}, {1, "dropped=1"}} {
		log.Reset()
		overflow(c.reports)
		k.replay()
		if got := log.String(); !strings.Contains(got, c.want) || (c.want == "") != (got == "") {
			t.Errorf("%d more reports: logged %q, want %q", c.reports, got, c.want)
		}
	}
}

// The first refused request is logged, and later the number of refused requests.
func TestControl_LogsRefusals(t *testing.T) {
	log := make(channelWriter, 10)
	dir := lane.Dir(t.TempDir())
	l, err := listenControl(dir)
	if err != nil {
		t.Fatal(err)
	}
	k := &keeper{log: hclog.New(&hclog.LoggerOptions{Output: log}), ended: make(chan struct{})}
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan struct{})
	go func() {
		defer close(served)
		k.serveControl(ctx, l)
	}()
	dial := func() net.Conn {
		conn, err := net.Dial("unix", dir.ControlSocket())
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	waiting := make([]net.Conn, maxControlConns)
	for i := range waiting {
		waiting[i] = dial()
	}
	refused := func() bool { // reports whether the connection is closed without a response
		conn := dial()
		defer conn.Close()
		if _, err := conn.Write([]byte("?\n")); err != nil {
			return true
		}
		n, _ := conn.Read(make([]byte, 1))
		return n == 0
	}
	for range 2 {
		if !refused() {
			t.Error("a request beyond the connection limit was served")
		}
	}
	if got := <-log; !strings.Contains(got, "limit=64") {
		t.Errorf("first log entry = %s, want the limit", got)
	}
	for _, conn := range waiting {
		conn.Close()
	}
	eventually(t, "requests are served again", func() bool { return !refused() })
	if got := <-log; !strings.Contains(got, "again: refused=") {
		t.Errorf("second log entry = %s, want the number of refused requests", got)
	}
	cancel()
	l.Close()
	<-served
	k.requests.Wait()
	if len(log) > 0 {
		t.Errorf("unexpected third log entry: %s", <-log)
	}
}

// channelWriter is a log writer that sends each entry to the channel.
type channelWriter chan string

func (l channelWriter) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}
