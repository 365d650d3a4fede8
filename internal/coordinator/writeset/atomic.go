package writeset

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// Bind adds a record that must share a transaction with all other bound records, even if
// the set needs several. maxBytes is an upper estimate of its stored size.
func (s *Set) Bind(r Record, maxBytes int) {
	s.Add(r)
	if s.bound == nil {
		s.bound = make(map[Record]bool)
	}
	if !s.bound[r] {
		s.bound[r] = true
		s.boundBytes += maxBytes
	}
}

// AddBoundBytes accounts for the size of records that are bound without a call to Bind. See TakeBatches.
func (s *Set) AddBoundBytes(maxBytes int) { s.boundBytes += maxBytes }

// Bound reports whether a record is bound.
func (s *Set) Bound(r Record) bool { return s.bound[r] }

// CanBind reports whether the given number of additional bytes fits in the bound transaction.
func (s *Set) CanBind(bytes int) bool { return s.boundBytes+bytes <= gang.MaxBatchBytes }

// TakeBatches empties the set, and returns its records and their transactions. Accounts are always treated as bound
// (see Bind). Gangs are written before their lanes, whether or not they are bound.
func (s *Set) TakeBatches() ([]Record, []gang.Batch) {
	bound := s.bound
	records := s.Take()
	var before, together, after []gang.Change
	for _, r := range records {
		switch {
		case bound[r] || r.Kind() == Account:
			together = append(together, r.Changes()...)
		case r.Kind() == Gang:
			before = append(before, r.Changes()...)
		default:
			after = append(after, r.Changes()...)
		}
	}
	batches := Pack(slices.Concat(before, together, after))
	if len(batches) > 1 && len(together) > 0 {
		batches = append(Pack(before), Pack(append(together, after...))...)
	}
	return records, batches
}
