package logstream

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

func TestShowTraceback_DoesNotWaitForALostNode(t *testing.T) {
	for failure, want := range map[string]bool{"runner_failed": true, "node_lost": false} {
		var requested atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requested.Store(true)
			http.NotFound(w, r)
		}))
		defer server.Close()
		c, err := client.New(client.Config{Address: server.URL})
		if err != nil {
			t.Fatal(err)
		}
		g := client.Gang{ID: "sea-k3v9qd2m", State: client.Running, Failures: 1, Attempts: []client.Attempt{{Failure: failure}}}
		ShowTraceback(t.Context(), new(terminal.Terminal), c, g, FormatFailure)
		if requested.Load() != want {
			t.Errorf("after %s, the logs were requested: %t, want %t", failure, requested.Load(), want)
		}
	}
}
