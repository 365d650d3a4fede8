// Package writeset collects the records that a step modifies and packs them into
// Consul transactions.
package writeset

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// Kind orders the records within a transaction.
type Kind int

// Gangs are written before lanes. If a large gang needs several transactions and only the first commits, its lanes
// can then be reconstructed from its placement.
const (
	Gang Kind = iota
	Outcome
	Account
	Window
	Quarantine
	Lane
	Token
	Timing
	Pool
	UserID
	Check
	Capacity
)

// Record is a value that is stored in Consul. It must be comparable.
type Record interface {
	Kind() Kind
	// Changes returns the writes or deletes that store its current state.
	Changes() []gang.Change
}

// Set holds modified records. The zero value is empty.
type Set struct {
	records []Record
	added   map[Record]bool

	bound      map[Record]bool
	boundBytes int
}

// Add marks a record as modified. Adding it again has no effect.
func (s *Set) Add(r Record) {
	if s.added[r] {
		return
	}
	if s.added == nil {
		s.added = make(map[Record]bool)
	}
	s.added[r] = true
	s.records = append(s.records, r)
}

// Len returns the number of modified records.
func (s *Set) Len() int { return len(s.records) }

// Take empties the set and returns its records, sorted by kind and then by first modification.
func (s *Set) Take() []Record {
	records := s.records
	*s = Set{}
	slices.SortStableFunc(records, func(a, b Record) int { return cmp.Compare(a.Kind(), b.Kind()) })
	return records
}

// Pack splits changes into batches that each fit in one transaction.
func Pack(changes []gang.Change) []gang.Batch {
	var out []gang.Batch
	size := 0
	for _, change := range changes {
		n := len(change.Key) + len(change.Value)
		if last := len(out) - 1; last < 0 || len(out[last]) == gang.MaxBatch || size+n > gang.MaxBatchBytes {
			out = append(out, nil)
			size = 0
		}
		out[len(out)-1] = append(out[len(out)-1], change)
		size += n
	}
	return out
}
