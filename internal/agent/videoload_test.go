package agent

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// moderationLatency is the classifier's response time in a load run.
const moderationLatency = 5 * time.Second

// videoLoadConfig configures a model with simulated gangs, a classifier, and webhook receivers on this machine.
const videoLoadConfig = `webhooks {
  private_addresses = true
  plain_http        = true
}
videos {
  default = "sim"
  max_live = 1000000
  classifier { url = %q }
  model "sim" {
    template = "sim"
    sizes = ["1280x720"]
    seconds = [5]
    fps = 16
    steps = 2
    params = { step_ms = 500 }
    measured "1280x720" {
      seconds = 5
      took = { "8" = "2s" }
    }
    tier "production" { within = "10s" }
  }
}
`

// TestVideoLoad requests videos while moderation is slow and the webhook receiver hangs. It takes the flags of
// TestLoad: `go test ./internal/agent -run TestVideoLoad -v -load.rates=14,140 -load.for=20s`.
func TestVideoLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	b := newLoadBench(t)
	b.simulateInSubprocess()
	classifier := newSlowServer(t, moderationLatency, `{"results": [{"flagged": false}]}`)
	receiver := newSlowServer(t, time.Hour, "")
	b.configure(fmt.Sprintf(videoLoadConfig, classifier.URL))
	b.start()
	b.await("all nodes are ready", func() bool { return b.readyNodes() == *loadNodes-1 }, b.describeUnreadyNodes)
	b.await("a receiver hangs", func() bool {
		b.cancelVideo(b.requestVideo(receiver.URL).id) // triggers a webhook
		return receiver.requests.Load() > 0
	})
	for _, text := range strings.Split(*loadRates, ",") {
		rate, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		b.videosAtRate(rate, receiver.URL)
	}
	t.Logf("the classifier was asked %d times, the receiver %d times", classifier.requests.Load(), receiver.requests.Load())
	if classifier.requests.Load() == 0 {
		t.Error("nothing was moderated")
	}
}

// slowServer responds after a delay, or hangs until the test ends.
type slowServer struct {
	*httptest.Server
	requests atomic.Int64
}

func newSlowServer(t *testing.T, takes time.Duration, answer string) *slowServer {
	s := new(slowServer)
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.requests.Add(1)
		select {
		case <-time.After(takes):
			fmt.Fprint(w, answer)
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(s.Close)
	return s
}

// configure appends text to the agent's configuration file.
func (b *loadBench) configure(text string) {
	b.t.Helper()
	before, err := os.ReadFile(b.config)
	if err == nil {
		err = os.WriteFile(b.config, append(before, text...), 0o600)
	}
	if err != nil {
		b.t.Fatal(err)
	}
}

// videoReply is the outcome of a video request.
type videoReply struct {
	status     int
	took       time.Duration
	retryAfter string // the Retry-After header
	id         string
}

func (b *loadBench) requestVideo(webhook string) videoReply {
	started := time.Now()
	resp, err := http.Post(b.address+"/v1/videos", "application/json", strings.NewReader(fmt.Sprintf(`{"prompt": "a calm sea", "webhook_url": %q}`, webhook)))
	if err != nil {
		return videoReply{took: time.Since(started)}
	}
	defer resp.Body.Close()
	var v client.Video
	if err := json.NewDecoder(resp.Body).Decode(&v); err != nil {
		return videoReply{took: time.Since(started)}
	}
	return videoReply{resp.StatusCode, time.Since(started), resp.Header.Get("Retry-After"), v.ID}
}

func (b *loadBench) cancelVideo(id string) {
	resp, err := http.Post(b.address+"/v1/videos/"+id+"/cancel", "application/json", nil)
	if err == nil {
		resp.Body.Close()
	}
}

// videosAtRate requests videos at a constant rate, without waiting for responses. It also measures raw Consul writes,
// as a baseline.
func (b *loadBench) videosAtRate(rate int, webhook string) {
	b.t.Helper()
	var mu sync.Mutex
	var acknowledged latencies
	var cancelled sync.WaitGroup
	refused := make(map[int]int)
	withoutRetryAfter := 0 // refusals without a Retry-After header
	raw := b.measureRawWrites(*loadFor)
	callAtRate(rate, func() {
		a := b.requestVideo(webhook)
		mu.Lock()
		defer mu.Unlock()
		if a.status/100 != 2 {
			refused[a.status]++
			if a.retryAfter == "" {
				withoutRetryAfter++
			}
			return
		}
		acknowledged = append(acknowledged, a.took)
		if len(acknowledged)%2 == 0 { // builds up a backlog of webhooks that the receiver does not accept
			cancelled.Go(func() { b.cancelVideo(a.id) })
		}
	})
	cancelled.Wait()
	writes := <-raw
	b.t.Logf("%d videos/s: %d acknowledged, refused %v\n  raw Consul write %s\n  acknowledged     %s%s\n  %s%s", rate, len(acknowledged), refused,
		writes, acknowledged, acknowledged.ratio(writes), b.describeMemory(), b.warnings())
	if withoutRetryAfter > 0 || len(acknowledged) == 0 {
		b.t.Errorf("at %d/s, %d videos were refused without Retry-After, or none was accepted", rate, withoutRetryAfter)
	}
	b.checkRefusals(refused, rate > specifiedRate)
}
