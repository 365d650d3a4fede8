package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/gangd/gangd/gangd/client"
)

// endingReceiver is a webhook endpoint for the ends of gangs and arrays. It responds to no request until open is called.
type endingReceiver struct {
	cluster *testCluster
	open    func()

	mu       sync.Mutex
	verifier *standardwebhooks.Webhook
	events   map[string]string // a summary of each event, keyed by event ID
	bodies   []byte
}

func (c *testCluster) receiveEndings(t *testing.T) *endingReceiver {
	opened := make(chan struct{})
	r := &endingReceiver{cluster: c, open: sync.OnceFunc(func() { close(opened) }), events: make(map[string]string)}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		body, _ := io.ReadAll(request.Body) // a truncated body fails the verification
		<-opened
		if request.Context().Err() != nil { // the leader that sent it is gone
			return
		}
		if err := r.record(request.Header, body); err != nil {
			t.Errorf("event %s: %v", body, err)
		}
	}))
	t.Cleanup(server.Close)
	t.Cleanup(r.open)

	out, err := c.tryRun("gangd", "webhooks", "-json", "-events", "gang.ended,array.ended", "add", server.URL)
	must(t, err)
	var created client.Webhook
	must(t, json.Unmarshal([]byte(out), &created))
	t.Cleanup(func() { c.run("gangd", "webhooks", "remove", created.ID) })
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verifier, err = standardwebhooks.NewWebhook(created.Secret)
	must(t, err)
	return r
}

func (r *endingReceiver) record(header http.Header, body []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.verifier.Verify(body, header); err != nil {
		return err
	}
	var event client.GangEvent
	if err := json.Unmarshal(body, &event); err != nil {
		return err
	}
	summary := fmt.Sprint(event.Type, " ", event.Data.State)
	if counts := event.Data.Elements; counts != nil {
		summary += fmt.Sprintf(" %d/%d", counts.Succeeded, counts.Total)
	}
	r.events[header.Get(standardwebhooks.HeaderWebhookID)] = summary
	r.bodies = append(r.bodies, body...)
	return nil
}

// received returns the bodies of all events so far.
func (r *endingReceiver) received() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return string(r.bodies)
}

// await waits until exactly these summaries, keyed by event ID, have been received.
func (r *endingReceiver) await(want map[string]string) {
	r.cluster.eventually(waitTimeout, "the webhook has received the end of each gang", func() string {
		r.mu.Lock()
		defer r.mu.Unlock()
		if !maps.Equal(r.events, want) {
			return fmt.Sprintf("received %q, want %q", r.events, want)
		}
		return ""
	})
}
