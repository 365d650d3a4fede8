package service

import (
	"maps"
	"sync"
)

// table is a map that is safe for concurrent use.
type table[V any] struct {
	mu      sync.Mutex
	entries map[string]V
}

func newTable[V any]() *table[V] { return &table[V]{entries: make(map[string]V)} }

func (t *table[V]) get(key string) V {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.entries[key]
}

// add stores v unless the key already has a value, and returns the key's value.
func (t *table[V]) add(key string, v V) V {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, present := t.entries[key]; !present {
		t.entries[key] = v
	}
	return t.entries[key]
}

func (t *table[V]) remove(key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.entries, key)
}

func (t *table[V]) snapshot() map[string]V {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.entries)
}
