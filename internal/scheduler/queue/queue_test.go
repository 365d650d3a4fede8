package queue

import (
	"slices"
	"testing"
	"time"
)

func TestCursor_SurvivesRemovalsAndSkipsLongItems(t *testing.T) {
	var q Queue[uint64]
	for _, seq := range []uint64{3, 1, 5, 2, 4} {
		q.Insert(seq, seq, time.Duration(10-seq))
	}
	if got := q.Seek(time.Hour, func(seq uint64) bool { return seq >= 3 }); got != 3 {
		t.Fatalf("Seek() = %d, want 3", got)
	}
	q.Remove(1)
	if !slices.Equal(q.Rest(), []uint64{3, 4, 5}) {
		t.Errorf("after a removal, Rest() = %v, want [3 4 5]", q.Rest())
	}
	q.Seek(5, func(uint64) bool { return true })
	if !slices.Equal(q.Rest(), []uint64{5}) {
		t.Errorf("after skipping long items, Rest() = %v, want [5]", q.Rest())
	}
	q.Rewind()
	if !slices.Equal(q.Rest(), []uint64{2, 3, 4, 5}) {
		t.Errorf("after Rewind, Rest() = %v, want [2 3 4 5]", q.Rest())
	}
}
