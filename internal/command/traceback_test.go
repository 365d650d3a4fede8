package command

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

func TestShowTraceback_DoesNotWaitForALostNode(t *testing.T) {
	for failure, want := range map[string]bool{"runner_failed": true, "node_lost": false} {
		var asked atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			asked.Store(true)
			http.NotFound(w, r)
		}))
		defer server.Close()
		c, err := client.New(client.Config{Address: server.URL})
		if err != nil {
			t.Fatal(err)
		}
		g := client.Gang{ID: "sea-k3v9qd2m", State: client.Running, Failures: 1, Attempts: []client.Attempt{{Failure: failure}}}
		new(terminal).showTraceback(t.Context(), c, g, formatFailure)
		if asked.Load() != want {
			t.Errorf("after %s, the logs were requested: %t, want %t", failure, asked.Load(), want)
		}
	}
}
