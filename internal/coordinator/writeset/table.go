package writeset

import (
	"iter"
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// Table is a map of stored records that adds every modification to a Set.
type Table[T any] struct {
	writes *Set
	kind   Kind
	key    func(id string) string
	rows   map[string]*row[T]
}

type row[T any] struct {
	kind  Kind
	key   string
	value *T // nil once deleted
}

func (r *row[T]) Kind() Kind { return r.kind }

func (r *row[T]) Changes() []gang.Change {
	if r.value == nil {
		return []gang.Change{{Key: r.key}}
	}
	return []gang.Change{{Key: r.key, Value: gang.Encode(r.value)}}
}

// NewTable returns an empty table. key maps an ID to its key in Consul.
func NewTable[T any](writes *Set, kind Kind, key func(id string) string) *Table[T] {
	return &Table[T]{writes: writes, kind: kind, key: key, rows: make(map[string]*row[T])}
}

// Load adds a record that is already stored.
func (t *Table[T]) Load(id string, value T) {
	if t.rows[id] == nil {
		t.rows[id] = &row[T]{kind: t.kind, key: t.key(id)}
	}
	t.rows[id].value = &value
}

// Put adds or replaces a record.
func (t *Table[T]) Put(id string, value T) {
	t.Load(id, value)
	t.writes.Add(t.rows[id])
}

// Get returns a record and whether it exists.
func (t *Table[T]) Get(id string) (value T, ok bool) {
	if r := t.rows[id]; r != nil {
		return *r.value, true
	}
	return value, false
}

// Delete removes a record and reports whether it existed.
func (t *Table[T]) Delete(id string) bool {
	r := t.rows[id]
	if r == nil {
		return false
	}
	r.value = nil
	delete(t.rows, id)
	t.writes.Add(r)
	return true
}

// DeleteFunc removes the records that match and returns their sorted IDs.
func (t *Table[T]) DeleteFunc(match func(T) bool) (ids []string) {
	for id, value := range t.All() {
		if match(value) {
			t.Delete(id)
			ids = append(ids, id)
		}
	}
	return ids
}

// Len returns the number of records.
func (t *Table[T]) Len() int { return len(t.rows) }

// All iterates over the records, sorted by ID.
func (t *Table[T]) All() iter.Seq2[string, T] {
	return func(yield func(string, T) bool) {
		for _, id := range slices.Sorted(maps.Keys(t.rows)) {
			if value, ok := t.Get(id); ok && !yield(id, value) {
				return
			}
		}
	}
}

// Unordered returns the records without the cost of sorting them.
func (t *Table[T]) Unordered() []T {
	values := make([]T, 0, len(t.rows))
	for _, r := range t.rows {
		values = append(values, *r.value)
	}
	return values
}
