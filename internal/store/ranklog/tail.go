package ranklog

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/store/blob"
)

// lineStart locates a line, and orders it as merge does.
type lineStart struct {
	micros   int64
	member   int
	position int64
}

func (a lineStart) compare(b lineStart) int {
	return cmp.Or(cmp.Compare(a.micros, b.micros), cmp.Compare(a.member, b.member), cmp.Compare(a.position, b.position))
}

// findTail returns the positions from which the members' logs hold their last n lines in all.
func (r Reader) findTail(ctx context.Context, members []member, rank *int, n int) (map[int]int64, error) {
	var mu sync.Mutex
	var last []lineStart
	positions := make(map[int]int64, len(members))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelReads)
	for _, m := range members {
		group.Go(func() error {
			starts, after, err := m.lastLines(ctx, r.Store, rank, n)
			mu.Lock()
			defer mu.Unlock()
			positions[m.firstRank] = after
			last = append(last, starts...)
			slices.SortFunc(last, lineStart.compare)
			last = slices.Delete(last, 0, max(0, len(last)-n))
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	for _, l := range slices.Backward(last) {
		positions[l.member] = l.position
	}
	return positions, nil
}

// lastLines returns up to n of the last lines, and the position after the log. It reads only the segments that hold them.
func (m member) lastLines(ctx context.Context, store *blob.Store, rank *int, n int) (starts []lineStart, after int64, _ error) {
	after = m.end()
	for _, s := range slices.Backward(m.segments) {
		data, err := store.ReadRange(ctx, s.key, 0, s.end-s.start)
		if errors.Is(err, blob.ErrNotFound) {
			continue // evicted since it was listed
		}
		if err != nil {
			return nil, 0, err
		}
		var earlier []lineStart
		position := s.start
		for _, l := range parseRecords(string(data), s.start, false) {
			if l.next == finished {
				after = finished
			}
			if selected(l.LogLine, rank) {
				earlier = append(earlier, lineStart{l.Time.UnixMicro(), m.firstRank, position})
			}
			position = l.next
		}
		starts = append(earlier, starts...)
		if len(starts) >= n {
			break
		}
	}
	starts = starts[max(0, len(starts)-n):]
	for i := 1; i < len(starts); i++ { // the node's clock may have been set back
		starts[i].micros = max(starts[i].micros, starts[i-1].micros)
	}
	return starts, after, nil
}
