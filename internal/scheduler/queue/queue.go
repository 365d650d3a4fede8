// Package queue keeps pending gangs in arrival order, with a cursor for a scheduling pass.
package queue

import (
	"slices"
	"time"
)

// Queue holds items ordered by arrival number. The zero value is an empty queue.
type Queue[T any] struct {
	items []T
	seqs  []uint64
	// runTimes is separate from items so that Seek reads contiguous memory.
	runTimes []time.Duration
	cursor   int
}

// Insert adds an item with a lower bound on its run time.
func (q *Queue[T]) Insert(seq uint64, item T, runTime time.Duration) {
	i, _ := slices.BinarySearch(q.seqs, seq)
	q.items = slices.Insert(q.items, i, item)
	q.seqs = slices.Insert(q.seqs, i, seq)
	q.runTimes = slices.Insert(q.runTimes, i, runTime)
}

// Remove deletes an item, which must be present. The cursor neither skips nor repeats
// any other item.
func (q *Queue[T]) Remove(seq uint64) {
	i, _ := slices.BinarySearch(q.seqs, seq)
	q.items = slices.Delete(q.items, i, i+1)
	q.seqs = slices.Delete(q.seqs, i, i+1)
	q.runTimes = slices.Delete(q.runTimes, i, i+1)
	if i < q.cursor {
		q.cursor--
	}
}

// All returns every item. The slice is valid until the queue changes.
func (q *Queue[T]) All() []T { return q.items }

// Rest returns the items from the cursor on.
func (q *Queue[T]) Rest() []T { return q.items[q.cursor:] }

// Rewind moves the cursor to the first item.
func (q *Queue[T]) Rewind() { q.cursor = 0 }

// Advance moves the cursor past one item.
func (q *Queue[T]) Advance() { q.cursor++ }

// Seek advances to the first acceptable item whose run time is at most limit. If there is
// none, it returns the zero value.
func (q *Queue[T]) Seek(limit time.Duration, accept func(T) bool) (item T) {
	for ; q.cursor < len(q.items); q.cursor++ {
		if q.runTimes[q.cursor] <= limit && accept(q.items[q.cursor]) {
			return q.items[q.cursor]
		}
	}
	return item
}
