package video

import "github.com/tidwall/btree"

// timerQueue orders values by time, in Unix milliseconds, and values with the same time by sequence number. It is a
// B-tree, so removing a value from any position is cheap.
//
// A value is identified by its time and sequence number together, so remove needs the same pair that add was given.
type agenda[T any] struct{ tree *btree.BTreeG[slot[T]] }

type slot[T any] struct {
	at  int64
	seq uint64
	of  T
}

func newAgenda[T any]() agenda[T] {
	before := func(a, b slot[T]) bool { return a.at < b.at || a.at == b.at && a.seq < b.seq }
	return agenda[T]{btree.NewBTreeGOptions(before, btree.Options{NoLocks: true})}
}

func (a agenda[T]) add(at int64, seq uint64, of T) { a.tree.Set(slot[T]{at, seq, of}) }

func (a agenda[T]) drop(at int64, seq uint64) { a.tree.Delete(slot[T]{at: at, seq: seq}) }

func (a agenda[T]) size() int { return a.tree.Len() }

// popDue removes and returns all values whose time is now or earlier, in order.
func (a agenda[T]) pop(now int64) []T {
	var out []T
	for {
		first, some := a.tree.Min()
		if !some || first.at > now {
			return out
		}
		a.tree.PopMin()
		out = append(out, first.of)
	}
}
