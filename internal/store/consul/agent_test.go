package consul

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/store/consul/consultest"
)

// waitTimeout limits every wait in these tests.
const waitTimeout = 30 * time.Second

// shared is the one Consul agent of a test run; each test has its own prefix
// and agent names.
var shared struct {
	once   sync.Once
	server *consultest.Server
	err    error
}

func TestMain(m *testing.M) {
	code := m.Run()
	if shared.server != nil {
		shared.server.Remove()
	}
	os.Exit(code)
}

// consulAddr returns the HTTP address of a real Consul server.
func consulAddr(t *testing.T) string {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	shared.once.Do(func() { shared.server, shared.err = consultest.Start("../../../.bin") })
	if shared.err != nil {
		t.Fatal(shared.err)
	}
	return shared.server.Addr
}

func prefixOf(t *testing.T) string { return "test/" + strings.ReplaceAll(t.Name(), "/", "-") + "/" }

// openStore opens the store of one agent of the test's cluster.
func openStore(t *testing.T, addr, agent string) *Store {
	t.Helper()
	s, err := Open(Config{
		Address: addr,
		Prefix:  prefixOf(t),
		Identity: Identity{
			Name:     t.Name() + "-" + agent,
			HTTPAddr: "127.0.0.1:4750",
			LinkAddr: listen(t).Addr().String(),
		},
		Log: hclog.New(&hclog.LoggerOptions{Name: agent, Output: testWriter{t}, Level: hclog.Debug}),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		defer cancel()
		if err := s.Deregister(ctx); err != nil {
			t.Error(err)
		}
	})
	return s
}

type testWriter struct{ t *testing.T }

// Write drops output that background goroutines log after the test has ended.
func (w testWriter) Write(p []byte) (int, error) {
	if w.t.Context().Err() == nil {
		w.t.Log(strings.TrimSpace(string(p)))
	}
	return len(p), nil
}

func campaign(t *testing.T, s *Store) *Term {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	term, err := s.Campaign(ctx)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(term.finish)
	return term
}

// listen opens a port that accepts connections, as an agent's link does.
func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func await[T any](t *testing.T, what string, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(waitTimeout):
		t.Fatalf("no %s after %s", what, waitTimeout)
		panic("unreachable")
	}
}

// lossyProxy is a proxy in front of Consul. It can forward transactions and drop their responses, or refuse all requests.
type lossyProxy struct {
	addr string
	// responsesToDrop is how many more transaction responses are dropped.
	responsesToDrop atomic.Int64
	down            atomic.Bool
}

func newLossyProxy(t *testing.T) *lossyProxy {
	p := &lossyProxy{}
	target := &url.URL{Scheme: "http", Host: consulAddr(t)}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ErrorLog = hclog.NewNullLogger().StandardLogger(nil)
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Request.URL.Path == "/v1/txn" && p.responsesToDrop.Add(-1) >= 0 {
			return fmt.Errorf("lost")
		}
		return nil
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.down.Load() {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	})}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	p.addr = l.Addr().String()
	return p
}
