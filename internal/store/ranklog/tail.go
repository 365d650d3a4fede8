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

// searchSegments is how many segments (16 MiB) one request searches for the last lines of a rank.
const searchSegments = 64

// tailSearch is the state of a search that takes several requests, because its rank has printed little.
type tailSearch struct {
	// Lines is how many lines remain to be found before the position Before.
	Lines  int   `json:"n"`
	Before int64 `json:"b"`
}

// seekTail moves the cursor back toward the start of the last lines. It clears c.Tail once the search is complete.
func (r Reader) seekTail(ctx context.Context, prefix string, rank *int, c *cursor) error {
	members, err := listMembers(ctx, r.Store, prefix)
	if err != nil {
		return err
	}
	members = membersFor(members, rank)
	search := *c.Tail
	c.Tail = nil
	if len(members) != 1 {
		c.Positions, _, err = r.findTail(ctx, members, rank, search.Lines)
		return err
	}

	m := members[0]
	m.segments = slices.DeleteFunc(m.segments, func(s storedSegment) bool { return s.start >= search.Before })
	unsearched := max(0, len(m.segments)-searchSegments)
	m.segments = m.segments[unsearched:]
	positions, found, err := r.findTail(ctx, []memberLog{m}, rank, search.Lines)
	if err != nil {
		return err
	}
	if found > 0 || len(c.Positions) == 0 {
		c.Positions = positions
	}
	if found < search.Lines && unsearched > 0 {
		c.Tail = &tailSearch{Lines: search.Lines - found, Before: m.segments[0].start}
	}
	return nil
}

// findTail finds the last n lines across all members. It returns each member's starting position, and the number of
// lines found.
func (r Reader) findTail(ctx context.Context, members []memberLog, rank *int, n int) (map[int]int64, int, error) {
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
		return nil, 0, err
	}
	for _, l := range slices.Backward(last) {
		positions[l.member] = l.position
	}
	return positions, len(last), nil
}

// lastLines returns up to n of the last lines, and the position after the log. It reads only the segments that hold them.
func (m memberLog) lastLines(ctx context.Context, store *blob.Store, rank *int, n int) (starts []lineStart, after int64, _ error) {
	after = m.end()
	for _, s := range slices.Backward(m.segments) {
		data, err := m.readRange(ctx, store, s, s.start, s.end-s.start)
		if errors.Is(err, blob.ErrNotFound) {
			continue // the writer has evicted the segment since it was listed
		}
		if err != nil {
			return nil, 0, err
		}
		var earlier []lineStart
		position := s.start
		for _, l := range parseRecords(string(data), s.start, false) {
			if l.next == finishedPosition {
				after = finishedPosition
			}
			if isSelected(l.LogLine, rank) {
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
