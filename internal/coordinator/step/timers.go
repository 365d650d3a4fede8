package step

import (
	"time"

	"github.com/tidwall/btree"
)

// Timers indexes keys by the time at which their deadlines must next be checked. The zero value is empty.
type Timers[K ~string] struct {
	due    map[K]bool
	later  map[K]time.Time
	byTime *btree.BTreeG[timer[K]] // the entries of later, sorted by time
}

type timer[K ~string] struct {
	at  time.Time
	key K
}

func (a timer[K]) less(b timer[K]) bool {
	return a.at.Before(b.at) || a.at.Equal(b.at) && a.key < b.key
}

// Set replaces a key's timer. The zero time is always due.
func (t *Timers[K]) Set(key K, at time.Time) {
	if t.later == nil {
		t.due = make(map[K]bool)
		t.later = make(map[K]time.Time)
		t.byTime = btree.NewBTreeG(timer[K].less)
	}
	if old, ok := t.later[key]; ok {
		t.byTime.Delete(timer[K]{old, key})
		delete(t.later, key)
	}
	if at.IsZero() {
		t.due[key] = true
		return
	}
	delete(t.due, key)
	t.later[key] = at
	t.byTime.Set(timer[K]{at, key})
}

// Wake makes a key due, after a change that may have brought a deadline forward.
func (t *Timers[K]) Wake(key K) { t.Set(key, time.Time{}) }

// WakeAll makes all keys due.
func (t *Timers[K]) WakeAll() {
	for key := range t.later {
		t.Wake(key)
	}
}

// Awake reports whether a key is due regardless of the time.
func (t *Timers[K]) Awake(key K) bool { return t.due[key] }

// Has reports whether a key has a timer.
func (t *Timers[K]) Has(key K) bool { return t.due[key] || !t.later[key].IsZero() }

// Take removes the keys that are due, and returns them sorted.
func (t *Timers[K]) Take(now time.Time) []K {
	for len(t.later) > 0 {
		first, _ := t.byTime.Min()
		if first.at.After(now) {
			break
		}
		t.Wake(first.key)
	}
	keys := SortedKeys(t.due)
	t.due = make(map[K]bool) // allocate a new map, because iterating over a cleared map stays as slow as at its largest size
	return keys
}
