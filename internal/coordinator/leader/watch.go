package leader

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Watch sends a gang's current status, and then each change. A slow reader skips to the latest status. The channel is
// closed after a terminal status, or when ctx or the term ends. The caller can then watch the gang on the next
// leader.
func (l *Loop) Watch(ctx context.Context, id gang.ID) (<-chan ganginfo.Status, error) {
	t := l.leading()
	if t == nil {
		return nil, gang.ErrNotLeading
	}
	changed, unsubscribe, err := l.watchers.Add(id)
	if err != nil {
		l.cfg.Metrics.countFull("followers")
		return nil, fmt.Errorf("watch gang %s: limit of %d watchers reached: %w", id, maxWatchers, err)
	}
	first, err := l.Gang(ctx, id)
	if err != nil {
		unsubscribe()
		return nil, err
	}
	out := make(chan ganginfo.Status, 1)
	go func() {
		defer close(out)
		defer unsubscribe()
		for s, err := first, error(nil); err == nil; s, err = l.nextStatus(ctx, t, id, changed) {
			select {
			case out <- s:
			case <-ctx.Done():
				return
			case <-t.ctx.Done():
				return
			}
			if s.State.Terminal() {
				return
			}
		}
	}()
	return out, nil
}

// watchRetryDelay is how long a watcher waits after its query was refused for overload, as when many gangs change
// together and all watchers query them.
const watchRetryDelay = 250 * time.Millisecond

// nextStatus waits until a gang has changed, and returns its status.
func (l *Loop) nextStatus(ctx context.Context, t *term, id gang.ID, changed <-chan struct{}) (ganginfo.Status, error) {
	var retry <-chan time.Time
	for {
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
			return ganginfo.Status{}, ctx.Err()
		case <-t.ctx.Done():
			return ganginfo.Status{}, errTermEnded
		}
		s, err := l.Gang(ctx, id)
		if !errors.Is(err, gang.ErrOverloaded) {
			return s, err
		}
		retry = time.After(watchRetryDelay)
	}
}

// maxWatchers limits the concurrent watchers of gangs.
const maxWatchers = 8192
