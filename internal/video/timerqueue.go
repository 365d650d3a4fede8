package video

import "github.com/tidwall/btree"

// timerQueue orders values by time, in Unix milliseconds, and values with the same time by sequence number. It is a
// B-tree, so removing a value from any position is cheap.
//
// A value is identified by its time and sequence number together, so remove needs the same pair that add was given.
type timerQueue[T any] struct{ tree *btree.BTreeG[timer[T]] }

type timer[T any] struct {
	at    int64
	seq   uint64
	value T
}

func newTimerQueue[T any]() timerQueue[T] {
	before := func(a, b timer[T]) bool { return a.at < b.at || a.at == b.at && a.seq < b.seq }
	return timerQueue[T]{btree.NewBTreeGOptions(before, btree.Options{NoLocks: true})}
}

func (q timerQueue[T]) add(at int64, seq uint64, value T) { q.tree.Set(timer[T]{at, seq, value}) }

func (q timerQueue[T]) remove(at int64, seq uint64) { q.tree.Delete(timer[T]{at: at, seq: seq}) }

func (q timerQueue[T]) size() int { return q.tree.Len() }

// popDue removes and returns all values whose time is now or earlier, in order.
func (q timerQueue[T]) popDue(now int64) []T {
	var out []T
	for {
		first, ok := q.tree.Min()
		if !ok || first.at > now {
			return out
		}
		q.tree.PopMin()
		out = append(out, first.value)
	}
}
