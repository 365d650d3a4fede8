package mailbox

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Memo caches the result of a call, including an error, for a fixed lifetime. Concurrent callers with the same key
// share one call.
type Memo[K comparable, V any] struct {
	lifetime time.Duration

	mu    sync.Mutex
	calls *simplelru.LRU[K, *call[V]]
}

// call is one invocation of a load function, shared by all of its waiters. done is closed once value and err are set.
type call[V any] struct {
	started time.Time
	done    chan struct{}
	value   V
	err     error
}

// NewMemo returns a Memo that keeps at most size results. The size must be positive.
func NewMemo[K comparable, V any](size int, lifetime time.Duration) *Memo[K, V] {
	calls, err := simplelru.NewLRU[K, *call[V]](size, nil)
	if err != nil {
		panic(err)
	}
	return &Memo[K, V]{lifetime: lifetime, calls: calls}
}

// Get returns the cached result for key, or calls load. If ctx is canceled, Get returns, but load keeps running for
// up to the lifetime.
func (m *Memo[K, V]) Get(ctx context.Context, key K, load func(context.Context) (V, error)) (value V, err error) {
	m.mu.Lock()
	c, cached := m.calls.Get(key)
	if !cached || time.Since(c.started) >= m.lifetime {
		c = &call[V]{started: time.Now(), done: make(chan struct{})}
		m.calls.Add(key, c)
		go func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), m.lifetime)
			defer cancel()
			defer close(c.done)
			c.value, c.err = load(ctx)
		}()
	}
	m.mu.Unlock()
	select {
	case <-c.done:
		return c.value, c.err
	case <-ctx.Done():
		return value, ctx.Err()
	}
}
