package ranklog

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// memberLog is the stored log of one member. A position in it is segment*segmentBytes + offset.
type memberLog struct {
	prefix    string
	firstRank int
	// segments are the listed segments and pieces. If truncated is set, later ones exist.
	segments  []storedSegment
	truncated bool
	// modified is when the last listed segment was written, by the store's clock.
	modified time.Time
	// hasUnfinished is set if the member has unfinished lines, in which case segments may be empty.
	hasUnfinished bool
}

func (m memberLog) key(s storedSegment) string {
	if s.isPiece {
		return pieceKey(m.prefix, m.firstRank, s.number(), int(s.start%segmentBytes))
	}
	return segmentKey(m.prefix, m.firstRank, s.number())
}

// add appends a segment or piece, unless the member has its records already. A segment replaces its pieces.
func (m *memberLog) add(s storedSegment) {
	if !s.isPiece && s.end >= m.end() {
		for len(m.segments) > 0 && m.segments[len(m.segments)-1].start >= s.start {
			m.segments = m.segments[:len(m.segments)-1]
		}
	}
	if len(m.segments) == 0 || s.end > m.end() {
		m.segments = append(m.segments, s)
	}
}

// readRange reads length bytes of s, starting at the position from.
func (m memberLog) readRange(ctx context.Context, store *blob.Store, s storedSegment, from, length int64) ([]byte, error) {
	data, err := store.ReadRange(ctx, m.key(s), from-s.start, length)
	if s.isPiece && errors.Is(err, blob.ErrNotFound) { // the whole segment has replaced the piece since the listing
		return store.ReadRange(ctx, segmentKey(m.prefix, m.firstRank, s.number()), from%segmentBytes, length)
	}
	return data, err
}

// end returns the position after the last segment.
func (m memberLog) end() int64 {
	if len(m.segments) == 0 {
		return 0
	}
	return m.segments[len(m.segments)-1].end
}

// storedSegment is the range of positions that a segment, or a piece of one, holds.
type storedSegment struct {
	start, end int64
	isPiece    bool
}

func (s storedSegment) number() int { return int(s.start / segmentBytes) }

// next returns the position of the records that follow.
func (s storedSegment) next() int64 {
	if s.isPiece {
		return s.end
	}
	return s.start + segmentBytes
}

// finishedPosition is the position after the end record.
const finishedPosition = -1

// positionedLine is a line with the position that follows it. A damaged record has an empty Kind.
type positionedLine struct {
	gang.LogLine
	next int64
}

// batch is the result of one read of a member's log.
type batch struct {
	lines []positionedLine
	// more is set if the read stopped at its budget, or at the end of a truncated listing.
	more bool
}

// minReadBytes exceeds the longest record, so that every read makes progress.
const minReadBytes = maxTextBytes + 128

// read returns about budget bytes of lines, starting at position.
func (m memberLog) read(ctx context.Context, store *blob.Store, position, budget int64) (batch, error) {
	var b batch
	for _, s := range m.segments {
		if position == finishedPosition || s.end <= max(position, s.start) {
			continue
		}
		if b.more || budget <= 0 {
			b.more = true
			break
		}
		from := max(position, s.start)
		length := min(s.end-from, max(budget, minReadBytes))
		data, err := m.readRange(ctx, store, s, from, length)
		if errors.Is(err, blob.ErrNotFound) || err == nil && len(data) == 0 {
			continue // the writer has evicted the segment since it was listed
		}
		if err != nil {
			return batch{}, err
		}
		b.more = from+length < s.end
		lines := parseRecords(string(data), from, b.more)
		if from > position && !m.continues(position, s) {
			notice := gang.LogLine{Time: lines[0].Time, Rank: m.firstRank, Kind: gang.LogDropped, Text: "lines were dropped here: the log reached its size limit, or the node could not buffer them"}
			b.lines = append(b.lines, positionedLine{notice, from})
		}
		b.lines = append(b.lines, lines...)
		position = lines[len(lines)-1].next
		budget -= length
	}
	b.more = b.more || m.truncated && position != finishedPosition
	return b, nil
}

// continues reports whether next directly follows the position, with nothing evicted in between.
func (m memberLog) continues(position int64, next storedSegment) bool {
	for _, s := range m.segments {
		if s.end == position {
			return s.next() == next.start
		}
	}
	return false
}

// parseRecords returns at least one line for nonempty data. If truncated is set, the last record may be incomplete,
// and is left for the next read.
func parseRecords(data string, position int64, truncated bool) []positionedLine {
	if i := strings.LastIndexByte(data, '\n'); truncated && i >= 0 {
		data = data[:i+1]
	}
	var lines []positionedLine
	for record := range strings.Lines(data) {
		position += int64(len(record))
		switch line, ok := parseRecord(record); {
		case !ok:
			lines = append(lines, positionedLine{next: position})
		case line.Kind == endKind:
			return append(lines, positionedLine{line, finishedPosition})
		default:
			lines = append(lines, positionedLine{line, position})
		}
	}
	return lines
}
