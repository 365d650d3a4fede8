package nomad

import (
	"context"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
)

func TestClient_ConnectionLimit(t *testing.T) {
	const requests, nomadLimit = 300, 100
	for _, scheme := range []string{"http", "https", "unix"} {
		t.Run(scheme, func(t *testing.T) {
			// The server blocks all responses until every request has tried to get a connection.
			var waiting, done sync.WaitGroup
			waiting.Add(requests)
			var opened atomic.Int32
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if encoding := r.Header.Get("Accept-Encoding"); encoding != "" {
					t.Errorf("the client requests the encoding %s, want none", encoding)
				}
				waiting.Wait()
				fmt.Fprint(w, "{}")
			}))
			server.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
				opened.Add(1)
				return ctx
			}
			c, err := Open(Config{Address: startWithScheme(t, server, scheme)})
			if err != nil {
				t.Fatal(err)
			}
			for range requests {
				done.Go(func() {
					markRequested := sync.OnceFunc(waiting.Done)
					defer markRequested()
					ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{GetConn: func(string) { markRequested() }})
					if _, err := c.Uncached().Token(ctx); err != nil {
						t.Error(err)
					}
				})
			}
			done.Wait()
			if n := opened.Load(); n > nomadLimit {
				t.Errorf("the client opened %d connections, but Nomad accepts only %d", n, nomadLimit)
			}
		})
	}
}

func startWithScheme(t *testing.T, server *httptest.Server, scheme string) (address string) {
	t.Cleanup(server.Close)
	file := filepath.Join(t.TempDir(), "f")
	switch scheme {
	case "https":
		server.StartTLS()
		t.Setenv("NOMAD_CACERT", file)
		if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
			t.Fatal(err)
		}
	case "unix":
		listener, err := net.Listen("unix", file)
		if err != nil {
			t.Fatal(err)
		}
		server.Listener.Close()
		server.Listener = listener
		server.Start()
		return "unix://" + file
	default:
		server.Start()
	}
	return server.URL
}
