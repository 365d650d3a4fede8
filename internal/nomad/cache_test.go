package nomad

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestNodes_ReadsOnlyChangedNodes(t *testing.T) {
	var mu sync.Mutex
	var read []string
	versions := map[string]uint64{"same": 1, "changed": 1, "streamed": 1, "gone": 1}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		w.Header().Set("X-Nomad-Index", "9")
		w.Header().Set("X-Nomad-LastContact", "0")
		if id := path.Base(r.URL.Path); id != "nodes" {
			read = append(read, id)
			_ = json.NewEncoder(w).Encode(nodeStub{id, versions[id]})
			return
		}
		var stubs []nodeStub
		for id, version := range versions {
			stubs = append(stubs, nodeStub{id, version})
		}
		_ = json.NewEncoder(w).Encode(stubs)
	}))
	defer server.Close()
	c, err := Open(Config{Address: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := c.listNodes(t.Context()); err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	read = nil
	versions = map[string]uint64{"same": 1, "changed": 2, "streamed": 2, "new": 2}
	mu.Unlock()
	tr := &translator{nodes: map[string]uint64{}, withGPUs: map[string]Node{}, foreign: newForeignUsage("default"), cache: &c.knownNodes}
	tr.nodeEvent(rawEvent{}, &nodeWire{ID: "streamed", ModifyIndex: 2})

	nodes, _, err := c.listNodes(t.Context())
	mu.Lock()
	defer mu.Unlock()
	slices.Sort(read)
	if err != nil || len(nodes) != len(versions) || !slices.Equal(read, []string{"changed", "new"}) {
		t.Errorf("got %d nodes by reading %v (error %v), want all nodes by reading only the changed and the new one", len(nodes), read, err)
	}
	for _, n := range nodes {
		if n.ModifyIndex != versions[n.ID] {
			t.Errorf("node %s is at index %d, want %d", n.ID, n.ModifyIndex, versions[n.ID])
		}
	}
}

// fakeRead returns a fake template read that returns version and err after a delay in virtual time.
func fakeRead(version uint64, delay time.Duration, err error) func(context.Context, string) (Template, error) {
	return func(context.Context, string) (Template, error) {
		time.Sleep(delay)
		return Template{Version: version}, err
	}
}

func TestTemplateCache_FallsBackOnlyForAnUnchangedTemplate(t *testing.T) {
	changed := func(job string) batch { return batch{Events: []rawEvent{{Topic: topicJob, Key: job}}} }
	for name, c := range map[string]struct {
		meanwhile func(c *templateCache, endStream func())
		delay     time.Duration
		want      uint64
	}{
		"fast Nomad":          {func(*templateCache, func()) {}, time.Millisecond, 2},
		"slow Nomad":          {func(*templateCache, func()) {}, time.Second, 1},
		"another job changed": {func(c *templateCache, _ func()) { c.observe(changed("other")) }, time.Second, 1},
		"changed":             {func(c *templateCache, _ func()) { c.observe(changed("t")) }, time.Second, 2},
		"changed during the wait": {func(c *templateCache, _ func()) {
			time.AfterFunc(templateReadWait/2, func() { c.observe(changed("t")) })
		}, time.Second, 2},
		"changed during an earlier read": {func(c *templateCache, _ func()) {
			_, _ = c.get(context.Background(), "t", fakeRead(1, time.Second, nil))
			c.observe(changed("t"))
			time.Sleep(2 * time.Second)
		}, time.Second, 2},
		"read failed": {func(c *templateCache, _ func()) {
			_, _ = c.get(context.Background(), "t", fakeRead(0, 0, errors.New("purged")))
		}, time.Second, 2},
		"no stream": {func(c *templateCache, endStream func()) {
			endStream()
			_, _ = c.get(context.Background(), "t", fakeRead(1, 0, nil))
		}, time.Second, 2},
		"too old": {func(*templateCache, func()) { time.Sleep(templateMaxAge) }, time.Second, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			cache := new(templateCache)
			endStream := cache.enable()
			_, _ = cache.get(t.Context(), "t", fakeRead(1, 0, nil))
			c.meanwhile(cache, endStream)
			if got, err := cache.get(t.Context(), "t", fakeRead(2, c.delay, nil)); err != nil || got.Version != c.want {
				t.Errorf("%s: version %d, want %d: %v", name, got.Version, c.want, err)
			}
			time.Sleep(time.Minute) // let abandoned reads finish
		})
	}
}

func TestTemplateCache_OneOverdueReadAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := new(templateCache)
		defer cache.enable()()
		_, _ = cache.get(t.Context(), "t", fakeRead(1, 0, nil))
		var reads atomic.Int32
		for range 100 {
			_, _ = cache.get(t.Context(), "t", func(ctx context.Context, name string) (Template, error) {
				reads.Add(1)
				return fakeRead(1, time.Second, nil)(ctx, name)
			})
		}
		time.Sleep(time.Minute)
		if reads.Load() != 1 {
			t.Errorf("got %d reads, want 1", reads.Load())
		}
	})
}

func TestTemplateCache_BacksOffFromASlowNomad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := new(templateCache)
		defer cache.enable()()
		_, _ = cache.get(t.Context(), "t", fakeRead(1, 0, nil))
		waited := 0
		for range 100 { // ten per second
			started := time.Now()
			_, _ = cache.get(t.Context(), "t", fakeRead(1, 2*templateReadWait, nil))
			if time.Since(started) > 0 {
				waited++
			}
			time.Sleep(100 * time.Millisecond)
		}
		if waited > 11 {
			t.Errorf("%d callers in ten seconds waited for Nomad, want at most 11", waited)
		}
		time.Sleep(templateBackoff)
		if got, _ := cache.get(t.Context(), "t", fakeRead(2, 0, nil)); got.Version != 2 {
			t.Errorf("got version %d after the backoff, want 2", got.Version)
		}
	})
}
