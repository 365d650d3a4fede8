package spool

import (
	"context"
	"time"

	"github.com/fsnotify/fsnotify"
)

// watcher waits for new entries in the spool, so that a short job's success does not wait for the next poll.
type watcher struct {
	events  *fsnotify.Watcher // nil if the user has no inotify instance left
	watched string
}

func newWatcher() *watcher {
	events, _ := fsnotify.NewWatcher()
	return &watcher{events: events}
}

// wait returns when the directory has changed, or after a timeout.
func (w *watcher) wait(ctx context.Context, dir string, timeout time.Duration) {
	var changes <-chan fsnotify.Event
	var failures <-chan error
	if w.events != nil {
		changes = w.events.Events
		failures = w.events.Errors
		if dir != w.watched && w.events.Add(dir) == nil {
			w.watched = dir
			return // the directory may have changed before the watch started
		}
	}
	select {
	case <-changes:
	case <-failures:
	case <-time.After(timeout):
	case <-ctx.Done():
	}
}

func (w *watcher) close() {
	if w.events != nil {
		w.events.Close()
	}
}
