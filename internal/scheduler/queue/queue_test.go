package queue

import (
	"slices"
	"testing"
	"time"
)

func TestCursorSurvivesRemovalsAndSkipsLongItems(t *testing.T) {
	var q Queue[uint64]
	for _, seq := range []uint64{3, 1, 5, 2, 4} {
		q.Insert(seq, seq, time.Duration(10-seq))
	}
	if got := q.Seek(time.Hour, func(seq uint64) bool { return seq >= 3 }); got != 3 {
		t.Fatalf("Seek found %d", got)
	}
	q.Remove(1)
	if !slices.Equal(q.Rest(), []uint64{3, 4, 5}) {
		t.Errorf("after a removal: %v", q.Rest())
	}
	q.Seek(5, func(uint64) bool { return true })
	if !slices.Equal(q.Rest(), []uint64{5}) {
		t.Errorf("after skipping long items: %v", q.Rest())
	}
	q.Rewind()
	if !slices.Equal(q.Rest(), []uint64{2, 3, 4, 5}) {
		t.Errorf("after Rewind: %v", q.Rest())
	}
}
