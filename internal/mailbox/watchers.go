package mailbox

import (
	"maps"
	"slices"
	"sync"

	"github.com/gangd/gangd/internal/gang"
)

// Watchers are told that a thing changed, not how: they ask.
type Watchers[K comparable] struct {
	limit int

	mu    sync.Mutex
	count int
	of    map[K]map[chan struct{}]bool
}

// NewWatchers makes room for so many.
func NewWatchers[K comparable](limit int) *Watchers[K] {
	return &Watchers[K]{limit: limit, of: make(map[K]map[chan struct{}]bool)}
}

// Add returns a channel that has something whenever the thing changed since it was last read. Its
// error wraps gang.ErrOverloaded.
func (w *Watchers[K]) Add(id K) (<-chan struct{}, func(), error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.count >= w.limit {
		return nil, nil, gang.ErrOverloaded
	}
	w.count++
	c := make(chan struct{}, 1)
	if w.of[id] == nil {
		w.of[id] = make(map[chan struct{}]bool)
	}
	w.of[id][c] = true
	return c, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.count--
		delete(w.of[id], c)
		if len(w.of[id]) == 0 {
			delete(w.of, id)
		}
	}, nil
}

// Poke tells those who watch a thing. It waits for nobody.
func (w *Watchers[K]) Poke(id K) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.of[id] {
		Notify(c)
	}
}

// Keys lists the things that are watched, in no order.
func (w *Watchers[K]) Keys() []K {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.of))
}

// Len counts those who watch anything.
func (w *Watchers[K]) Len() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.count
}
