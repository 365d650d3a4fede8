package mailbox

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Memo shares the result of a call, even an error, among all who need it within a lifetime.
type Memo[K comparable, V any] struct {
	lifetime time.Duration

	mu    sync.Mutex
	calls *simplelru.LRU[K, *call[V]]
}

type call[V any] struct {
	began time.Time
	done  chan struct{}
	value V
	err   error
}

// NewMemo keeps at most size results. The size must be positive.
func NewMemo[K comparable, V any](size int, lifetime time.Duration) *Memo[K, V] {
	calls, err := simplelru.NewLRU[K, *call[V]](size, nil)
	if err != nil {
		panic(err)
	}
	return &Memo[K, V]{lifetime: lifetime, calls: calls}
}

// Get returns a recent result, or calls load. That call outlives a caller who leaves, by up to the lifetime.
func (m *Memo[K, V]) Get(ctx context.Context, key K, load func(context.Context) (V, error)) (value V, err error) {
	m.mu.Lock()
	c, known := m.calls.Get(key)
	if !known || time.Since(c.began) >= m.lifetime {
		c = &call[V]{began: time.Now(), done: make(chan struct{})}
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
