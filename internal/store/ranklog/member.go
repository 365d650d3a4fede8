package ranklog

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// member is the stored log of one member. A position in it is segment*segmentBytes + offset.
type member struct {
	firstRank int
	segments  []storedSegment
	// unfinishedKey is the key of its unfinished lines, if it has any. It may have no segments then.
	unfinishedKey string
}

// end returns the position after the last segment.
func (m member) end() int64 {
	if len(m.segments) == 0 {
		return 0
	}
	return m.segments[len(m.segments)-1].end
}

type storedSegment struct {
	key        string
	start, end int64
}

// finished is the position after the end record.
const finished = -1

// listMembers returns the logs below an attempt's prefix, in rank order.
func listMembers(ctx context.Context, store *blob.Store, prefix string) ([]member, error) {
	objects, err := store.Objects(ctx, prefix)
	if err != nil {
		return nil, err
	}
	var members []member
	for _, o := range objects {
		var rank, number int
		_, _ = fmt.Sscanf(strings.TrimPrefix(o.Key, prefix), "%4d.%10d", &rank, &number) // the key is compared below
		isSegment := number >= 0 && o.Bytes < segmentBytes && o.Key == segmentKey(prefix, rank, number)
		if rank < 0 || rank >= gang.MaxGPUs || !isSegment && o.Key != unfinishedKey(prefix, rank) {
			continue // not written by a Writer
		}
		if len(members) == 0 || members[len(members)-1].firstRank != rank {
			members = append(members, member{firstRank: rank})
		}
		m, start := &members[len(members)-1], int64(number)*segmentBytes
		if isSegment {
			m.segments = append(m.segments, storedSegment{o.Key, start, start + o.Bytes})
		} else {
			m.unfinishedKey = o.Key
		}
	}
	return members, nil
}

// positioned is a line with the position that follows it. A damaged record has an empty Kind.
type positioned struct {
	gang.LogLine
	next int64
}

// batch is the result of one read of a member's log.
type batch struct {
	lines []positioned
	// more is set if the read stopped at its budget.
	more bool
}

// minReadBytes exceeds the longest record, so that every read makes progress.
const minReadBytes = maxTextBytes + 128

// read returns about budget bytes of lines from a position on.
func (m member) read(ctx context.Context, store *blob.Store, position, budget int64) (batch, error) {
	var b batch
	for _, s := range m.segments {
		if position == finished || s.end <= max(position, s.start) {
			continue
		}
		if b.more || budget <= 0 {
			b.more = true
			break
		}
		from := max(position, s.start)
		length := min(s.end-from, max(budget, minReadBytes))
		data, err := store.ReadRange(ctx, s.key, from-s.start, length)
		if errors.Is(err, blob.ErrNotFound) || err == nil && len(data) == 0 {
			continue // evicted since it was listed
		}
		if err != nil {
			return batch{}, err
		}
		b.more = from+length < s.end
		lines := parseRecords(string(data), from, b.more)
		if from > position && !m.continues(position, s) {
			notice := gang.LogLine{Time: lines[0].Time, Rank: m.firstRank, Kind: gang.LogDropped, Text: "lines were dropped here: the log reached its size limit"}
			b.lines = append(b.lines, positioned{notice, from})
		}
		b.lines = append(b.lines, lines...)
		position, budget = lines[len(lines)-1].next, budget-length
	}
	return b, nil
}

// continues reports whether next directly follows the position, with nothing evicted in between.
func (m member) continues(position int64, next storedSegment) bool {
	for _, s := range m.segments {
		if s.end == position {
			return s.start+segmentBytes == next.start
		}
	}
	return false
}

// parseRecords returns at least one line for nonempty data. If cut is set, the last record may be
// incomplete, and is left for the next read.
func parseRecords(data string, position int64, cut bool) []positioned {
	if i := strings.LastIndexByte(data, '\n'); cut && i >= 0 {
		data = data[:i+1]
	}
	var lines []positioned
	for record := range strings.Lines(data) {
		position += int64(len(record))
		switch line, ok := parseRecord(record); {
		case !ok:
			lines = append(lines, positioned{next: position})
		case line.Kind == end:
			return append(lines, positioned{line, finished})
		default:
			lines = append(lines, positioned{line, position})
		}
	}
	return lines
}
