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

// moderationTakes is how long a classifier thinks in a load run.
const moderationTakes = 5 * time.Second

// offered is what the agent is told of videos: a model whose gangs pass the time, a classifier, and
// receivers that are on this machine.
const offered = `webhooks {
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

// TestVideoLoad has videos asked for while moderation takes its time, and who is to hear of them
// hangs. Its flags are those of TestLoad: `go test ./internal/agent -run TestVideoLoad -v -load.rates=14,140
// -load.for=20s`.
func TestVideoLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	b := newLoadBench(t)
	b.simulateApart()
	classifier := newSlow(t, moderationTakes, `{"results": [{"flagged": false}]}`)
	receiver := newSlow(t, time.Hour, "")
	b.configure(fmt.Sprintf(offered, classifier.URL))
	b.start()
	b.await("all nodes are ready", func() bool { return b.ready() == *loadNodes-1 }, b.unready)
	b.await("a receiver hangs", func() bool {
		b.cancelVideo(b.askForVideo(receiver.URL).id) // of which the receiver is told
		return receiver.asked.Load() > 0
	})
	for _, text := range strings.Split(*loadRates, ",") {
		rate, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		b.videosAtRate(rate, receiver.URL)
	}
	t.Logf("the classifier was asked %d times, the receiver %d times", classifier.asked.Load(), receiver.asked.Load())
	if classifier.asked.Load() == 0 {
		t.Error("nothing was moderated")
	}
}

// slow answers after a time; until then, or the end of the test, it hangs.
type slow struct {
	*httptest.Server
	asked atomic.Int64
}

func newSlow(t *testing.T, takes time.Duration, answer string) *slow {
	s := new(slow)
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.asked.Add(1)
		select {
		case <-time.After(takes):
			fmt.Fprint(w, answer)
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(s.Close)
	return s
}

// configure adds to what the agent will be told.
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

// asked is what became of a request for a video.
type asked struct {
	status int
	took   time.Duration
	again  string // Retry-After
	id     string
}

func (b *loadBench) askForVideo(webhook string) asked {
	began := time.Now()
	resp, err := http.Post(b.address+"/v1/videos", "application/json", strings.NewReader(fmt.Sprintf(`{"prompt": "a calm sea", "webhook_url": %q}`, webhook)))
	if err != nil {
		return asked{took: time.Since(began)}
	}
	defer resp.Body.Close()
	var v client.Video
	if err := json.NewDecoder(resp.Body).Decode(&v); err != nil {
		return asked{took: time.Since(began)}
	}
	return asked{resp.StatusCode, time.Since(began), resp.Header.Get("Retry-After"), v.ID}
}

func (b *loadBench) cancelVideo(id string) {
	resp, err := http.Post(b.address+"/v1/videos/"+id+"/cancel", "application/json", nil)
	if err == nil {
		resp.Body.Close()
	}
}

// videosAtRate asks for videos at an even rate, whatever becomes of them, beside raw writes to Consul.
func (b *loadBench) videosAtRate(rate int, webhook string) {
	b.t.Helper()
	var mu sync.Mutex
	var acknowledged times
	var cancelled sync.WaitGroup
	refused := make(map[int]int)
	silent := 0 // refusals that do not say when to come again
	raw := b.writeRaw(*loadFor)
	evenly(rate, func() {
		a := b.askForVideo(webhook)
		mu.Lock()
		defer mu.Unlock()
		if a.status/100 != 2 {
			refused[a.status]++
			if a.again == "" {
				silent++
			}
			return
		}
		acknowledged = append(acknowledged, a.took)
		if len(acknowledged)%2 == 0 { // so that there is more and more that the receiver does not take
			cancelled.Go(func() { b.cancelVideo(a.id) })
		}
	})
	cancelled.Wait()
	writes := <-raw
	b.t.Logf("%d videos/s: %d acknowledged, refused %v\n  raw Consul write %s\n  acknowledged     %s%s\n  %s%s", rate, len(acknowledged), refused,
		writes, acknowledged, acknowledged.ratio(writes), b.memory(), b.warnings())
	if silent > 0 || len(acknowledged) == 0 {
		b.t.Errorf("at %d/s %d videos were refused for good", rate, silent)
	}
	b.checkRefusals(refused, rate > specifiedRate)
}
