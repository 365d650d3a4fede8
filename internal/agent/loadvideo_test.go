package agent

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media/mediatest"
)

const clipConfig = `webhooks {
  private_addresses = true
  plain_http        = true
}
videos {
  default = "sim"
  classifier {
    url   = %q
    batch = %d
  }
  model "sim" {
    template = "sim"
    sizes    = [%[3]q]
    seconds  = [%[4]d]
    fps      = %[5]d
    steps    = 2
    params   = { step_ms = 250 }
    measured %[3]q {
      seconds = %[4]d
      took    = { "8" = "1s" }
    }
    tier "production" {
      within = "10s"
      price  = "0.01"
    }
  }
}
`

// offerClip configures a model that always renders the file at path, and a classifier that passes everything after 100 ms.
func (b *loadBench) offerClip(clip mediatest.Clip, path string, batch int, decode link.DecodeFunc) videoWork {
	classifier := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		time.Sleep(100 * time.Millisecond)
		fmt.Fprint(w, `{"results": [{"flagged": false, "categories": {"violence": false}, "category_scores": {"violence": 0.01}}]}`)
	}))
	b.t.Cleanup(classifier.Close)
	b.configure(fmt.Sprintf(clipConfig, classifier.URL, batch, fmt.Sprint(clip.Width, "x", clip.Height), clip.Seconds, clip.FPS))
	content, err := os.ReadFile(path)
	b.must(err)
	file := filepath.Join(b.blobs, "clip.mp4")
	b.must(os.WriteFile(file, content, 0o600))
	return videoWork{file: file, sha256: fmt.Sprintf("%x", sha256.Sum256(content)), bytes: int64(len(content)), decoders: 8, decode: decode}
}

// customer orders videos, and receives their webhooks.
type customer struct {
	b       *loadBench
	api     *client.Client
	webhook string

	mu      sync.Mutex
	ordered map[string]time.Time
	ended   map[string]time.Time
	events  map[string]map[string]string // event types, keyed by video ID and then by webhook-id
}

func (b *loadBench) newCustomer() *customer {
	api, err := client.New(client.Config{Address: b.address, HTTPClient: &loadClient})
	b.must(err)
	c := &customer{b: b, api: api, ordered: make(map[string]time.Time), ended: make(map[string]time.Time), events: make(map[string]map[string]string)}
	receiver := httptest.NewServer(c)
	b.t.Cleanup(receiver.Close)
	c.webhook = receiver.URL
	return c
}

// order retries with one idempotency key until the video is accepted.
func (c *customer) order() {
	for key, started := rand.Text(), time.Now(); !c.b.t.Failed(); time.Sleep(200 * time.Millisecond) {
		v, err := c.api.CreateVideo(c.b.t.Context(), client.VideoRequest{Prompt: "a calm sea", WebhookURL: c.webhook}, key)
		if err == nil {
			c.mu.Lock()
			c.ordered[v.ID] = started
			c.mu.Unlock()
			return
		} else if time.Since(started) > testTimeout {
			c.b.t.Errorf("create a video: %v", err)
			return
		}
	}
}

func (c *customer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var event struct {
		Type string
		Data struct{ ID string }
	}
	if err := json.NewDecoder(r.Body).Decode(&event); err != nil { // the sender may have been killed
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	id := event.Data.ID
	if c.events[id] == nil {
		c.events[id] = make(map[string]string)
		c.ended[id] = time.Now()
	}
	c.events[id][r.Header.Get("Webhook-Id")] = event.Type
}

// pending lists the accepted videos that have had no event.
func (c *customer) pending() (ids []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.ordered {
		if c.events[id] == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// awaitEvents waits for an event for each video, for as long as events keep arriving.
func (c *customer) awaitEvents() {
	for left := c.pending(); len(left) > 0; left = c.pending() {
		c.b.await("another video ends", func() bool { return len(c.pending()) < len(left) }, func() string {
			v, err := c.api.Video(c.b.t.Context(), left[0])
			return fmt.Sprintf("%d are left, such as %+v (%v)", len(left), v, err)
		})
	}
}

// checkVideos requires that each video was classified, completed, announced once and charged once.
func (c *customer) checkVideos() {
	t := c.b.t
	ctx := c.b.t.Context()
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.ordered {
		v, err := c.api.Video(ctx, id)
		if err != nil || v.Status != client.VideoCompleted || v.FramesClassified == nil || !*v.FramesClassified {
			t.Fatalf("video %s is not completed and classified: %+v, %+v, %v", id, v, v.Error, err)
		}
		if types := slices.Collect(maps.Values(c.events[id])); !slices.Equal(types, []string{video.EventCompleted}) {
			t.Errorf("video %s had the events %v, want one completion", id, c.events[id])
		}
	}
	estimate, err := c.api.EstimateVideo(ctx, client.VideoRequest{Prompt: "a calm sea"})
	c.b.must(err)
	usage, err := c.api.Usage(ctx, "")
	c.b.must(err)
	price := c.money(estimate.Cost)
	charged := video.Money(0)
	counted := 0
	for _, day := range usage.Days {
		charged += c.money(day.Cost)
		counted = counted + day.Videos + day.Others
	}
	if n := len(c.ordered); charged == 0 || charged != price*video.Money(n) || counted != n || len(c.events) != n {
		t.Errorf("%d videos were accepted at %s each, but %d had events, and %d were charged %s", n, price, len(c.events), counted, charged)
	}
}

func (c *customer) money(a client.Amount) video.Money {
	m, err := video.ParseMoney(a.Amount)
	c.b.must(err)
	return m
}
