// Package timeline records how long the phases of one request take, for the Server-Timing header.
package timeline

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"
)

// Header is the response header that carries the phases (https://www.w3.org/TR/server-timing/).
const Header = "Server-Timing"

// Timeline is a sequence of consecutive phases. It is safe for concurrent use. A nil Timeline records nothing.
type Timeline struct {
	mu     sync.Mutex
	last   time.Time
	phases []string
}

type contextKey struct{}

// Begin starts the first phase, and returns a context that carries the timeline.
func Begin(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, &Timeline{last: time.Now()})
}

// From returns the timeline of a context, or nil.
func From(ctx context.Context) *Timeline {
	t, _ := ctx.Value(contextKey{}).(*Timeline)
	return t
}

// End records the current phase under the given name, and starts the next phase.
func (t *Timeline) End(phase string) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.phases = append(t.phases, fmt.Sprintf("%s;dur=%.1f", phase, now.Sub(t.last).Seconds()*1000))
	t.last = now
}

// String formats the completed phases as the value of Header, with durations in milliseconds.
func (t *Timeline) String() string {
	if t == nil {
		return ""
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.Join(t.phases, ", ")
}
