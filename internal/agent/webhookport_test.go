package agent

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

func TestWebhooks_WorkWithoutVideos(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	t.Parallel()
	var received atomic.Pointer[client.GangEvent]
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		event := new(client.GangEvent)
		if err := json.NewDecoder(r.Body).Decode(event); err != nil {
			t.Error(err)
		}
		received.Store(event)
	}))
	defer receiver.Close()

	b := newLoadBench(t)
	config, err := os.ReadFile(b.config)
	b.must(err)
	config = append(config, "webhooks {\n  private_addresses = true\n  plain_http = true\n}\n"...)
	b.must(os.WriteFile(b.config, config, 0o600))
	b.simulateInProcess(2, videoWork{})
	b.startReady()
	api, err := client.New(client.Config{Address: b.address})
	b.must(err)
	b.await("the webhook is created", func() bool {
		_, err = api.CreateWebhook(t.Context(), client.WebhookRequest{URL: receiver.URL})
		return err == nil
	}, func() string { return err.Error() })
	b.submitMany(1, shortGang)

	b.await("the event arrives", func() bool { return received.Load() != nil })
	event := received.Load()
	if event.Type != client.EventGangEnded || event.Data.Name != "short" || event.Data.State != "succeeded" {
		t.Errorf("event = %+v, want the success of the gang \"short\"", event)
	}
}
