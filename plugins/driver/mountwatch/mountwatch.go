// Package mountwatch finds the host's network mounts that do not respond, so that `gangd doctor` can name them.
package mountwatch

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/process"
)

// interval is the time between probes. A mount is hung if its probe has not returned by the next one.
const interval = 5 * time.Second

// Watcher probes the network mounts.
type Watcher struct {
	list  func() ([]string, error)
	probe func(point string)

	mu sync.Mutex
	// pending holds the mounts with a probe in progress. They get no second probe, so a dead file server blocks only
	// one thread.
	pending map[string]bool
	hung    []string
}

// New returns a watcher of the host's mounts.
func New() *Watcher {
	return &Watcher{list: process.NetworkMounts, probe: statfs, pending: make(map[string]bool)}
}

// statfs probes a mount. statfs(2) always reaches the file server, whereas stat(2) can be served from a cache. An
// error counts as a response too.
func statfs(point string) {
	_ = unix.Statfs(point, new(unix.Statfs_t))
}

// Hung lists the mount points that do not respond, sorted.
func (w *Watcher) Hung() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hung
}

// Run probes until ctx ends, and calls changed whenever Hung changes.
func (w *Watcher) Run(ctx context.Context, log hclog.Logger, changed func()) {
	for {
		points, err := w.list()
		if err != nil {
			log.Warn("failed to list the network mounts", "error", err)
		}
		if w.probeAll(points) {
			log.Info("the set of network mounts that do not respond has changed", "mounts", w.Hung())
			changed()
		}
		if retry.Sleep(ctx, interval) != nil {
			return
		}
	}
}

// probeAll evaluates the previous probes, and starts the next ones. It reports whether Hung has changed.
func (w *Watcher) probeAll(points []string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	unmounted := func(point string) bool { return !slices.Contains(points, point) }
	hung := slices.DeleteFunc(slices.Sorted(maps.Keys(w.pending)), unmounted)
	changed := !slices.Equal(hung, w.hung)
	w.hung = hung

	for _, point := range points {
		if !w.pending[point] {
			w.pending[point] = true
			go w.runProbe(point)
		}
	}
	return changed
}

func (w *Watcher) runProbe(point string) {
	w.probe(point)
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.pending, point)
}
