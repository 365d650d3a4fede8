package leader

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Watch sends a gang's status now and whenever it changes, the latest where
// the reader is slow, and closes the channel after a terminal one, or when ctx
// or the term ends: who leads next knows how the gang goes on.
func (l *Loop) Watch(ctx context.Context, id gang.ID) (<-chan gang.Status, error) {
	t := l.leading()
	if t == nil {
		return nil, gang.ErrNotLeading
	}
	poked, forget, err := l.watchers.Add(id)
	if err != nil {
		l.cfg.Metrics.full("followers")
		return nil, fmt.Errorf("watch gang %s: limit of %d watchers reached: %w", id, maxWatchers, err)
	}
	first, err := l.Gang(ctx, id)
	if err != nil {
		forget()
		return nil, err
	}
	out := make(chan gang.Status, 1)
	go func() {
		defer close(out)
		defer forget()
		for s, err := first, error(nil); err == nil; s, err = l.news(ctx, t, id, poked) {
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

// askAgain is the pause of a follower who finds too many requests waiting, as
// when much changes at once and all followers ask.
const askAgain = 250 * time.Millisecond

// news waits until a gang has changed, and returns how it stands.
func (l *Loop) news(ctx context.Context, t *term, id gang.ID, poked <-chan struct{}) (gang.Status, error) {
	var again <-chan time.Time
	for {
		select {
		case <-poked:
		case <-again:
		case <-ctx.Done():
			return gang.Status{}, ctx.Err()
		case <-t.ctx.Done():
			return gang.Status{}, errTermEnded
		}
		s, err := l.Gang(ctx, id)
		if !errors.Is(err, gang.ErrOverloaded) {
			return s, err
		}
		again = time.After(askAgain)
	}
}

// maxWatchers bounds those who follow a gang at one time.
const maxWatchers = 8192
