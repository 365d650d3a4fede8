package mailbox

import (
	"maps"
	"slices"
	"sync"

	"github.com/gangd/gangd/internal/gang"
)

// Watchers notifies subscribers that the object with a given key has changed. A notification carries no data, so the
// subscriber must read the object again. It is safe for concurrent use.
type Watchers[K comparable] struct {
	limit int

	mu    sync.Mutex
	count int
	byKey map[K]map[chan struct{}]bool
}

// NewWatchers returns a Watchers that allows up to limit subscriptions.
func NewWatchers[K comparable](limit int) *Watchers[K] {
	return &Watchers[K]{limit: limit, byKey: make(map[K]map[chan struct{}]bool)}
}

// Add subscribes to a key. It returns a channel that is readable if the object has changed since the last receive,
// and a function that unsubscribes. Its error wraps gang.ErrOverloaded.
func (w *Watchers[K]) Add(id K) (<-chan struct{}, func(), error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.count >= w.limit {
		return nil, nil, gang.ErrOverloaded
	}
	w.count++
	c := make(chan struct{}, 1)
	if w.byKey[id] == nil {
		w.byKey[id] = make(map[chan struct{}]bool)
	}
	w.byKey[id][c] = true
	return c, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.count--
		delete(w.byKey[id], c)
		if len(w.byKey[id]) == 0 {
			delete(w.byKey, id)
		}
	}, nil
}

// Notify signals all subscribers of a key. It never blocks.
func (w *Watchers[K]) Notify(id K) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.byKey[id] {
		Notify(c)
	}
}

// Keys returns the keys that have subscribers, in no particular order.
func (w *Watchers[K]) Keys() []K {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.byKey))
}

// Len returns the number of subscriptions across all keys.
func (w *Watchers[K]) Len() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.count
}
