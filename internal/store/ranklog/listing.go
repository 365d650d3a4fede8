package ranklog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// pageSegments is how many segments and pieces of each member are listed for one page. Up to maxPieces of them may
// precede the cursor's position.
const pageSegments = 2 * maxPieces

// listing collects the members of an attempt. It implements blob.Scanner.
type listing struct {
	prefix string
	// For each member, up to limit segments are selected, starting at the member's entry in positions.
	positions map[int]int64
	limit     int

	members []memberLog
}

// listMembers lists all segments of each member below an attempt's prefix, in rank order.
func listMembers(ctx context.Context, store *blob.Store, prefix string) ([]memberLog, error) {
	l := listing{prefix: prefix, limit: math.MaxInt}
	return l.run(ctx, store)
}

// listPage is like listMembers, but lists only the segments that the page at positions may need.
func listPage(ctx context.Context, store *blob.Store, prefix string, positions map[int]int64) ([]memberLog, error) {
	l := listing{prefix: prefix, positions: positions, limit: pageSegments}
	return l.run(ctx, store)
}

func (l *listing) run(ctx context.Context, store *blob.Store) ([]memberLog, error) {
	if err := store.Scan(ctx, l.prefix, l); err != nil {
		return nil, err
	}
	for i := range l.members {
		if err := l.addOverlooked(ctx, store, &l.members[i]); err != nil {
			return nil, err
		}
	}
	return l.members, nil
}

// objectName is the parsed name of an object that a Writer has written.
type objectName struct {
	firstRank int
	// unfinished is set for the object that holds a member's unfinished lines. Any other object is a segment or a piece.
	unfinished bool
	segment    storedSegment
}

func parseName(name string) (_ objectName, ok bool) {
	rankText, rest, _ := strings.Cut(name, ".")
	firstRank, err := strconv.Atoi(rankText)
	if err != nil || firstRank < 0 || firstRank >= gang.MaxGPUs {
		return objectName{}, false
	}
	if name == unfinishedKey("", firstRank) {
		return objectName{firstRank: firstRank, unfinished: true}, true
	}
	numberText, offsetText, piece := strings.Cut(rest, ".")
	number, _ := strconv.ParseUint(numberText, 10, 32) // ignore errors: the key that is rebuilt below then differs from name
	offset, _ := strconv.ParseUint(offsetText, 10, 32)
	s := storedSegment{start: int64(number*segmentBytes + offset), isPiece: piece}
	return objectName{firstRank: firstRank, segment: s}, name == memberLog{firstRank: firstRank}.key(s)
}

// IsSegment reports whether name is the last element of a segment's key.
func IsSegment(name string) bool {
	parsed, ok := parseName(name)
	return ok && !parsed.unfinished && !parsed.segment.isPiece
}

// withSize returns s with its end set from the object's size. ok is false if the object is too large for a segment.
func (s storedSegment) withSize(o blob.Object) (_ storedSegment, ok bool) {
	s.end = s.start + o.Bytes
	return s, s.start%segmentBytes+o.Bytes < segmentBytes
}

// firstNumber returns the number of the segment that holds a member's position.
func (l *listing) firstNumber(firstRank int) int {
	return int(max(l.positions[firstRank], 0) / segmentBytes)
}

// Seek implements blob.Scanner.
func (l *listing) Seek(name string) string {
	if name == "" && l.firstNumber(0) > 0 {
		return segmentKey("", 0, l.firstNumber(0))
	}
	parsed, ok := parseName(name)
	if !ok {
		return name
	}
	firstRank := parsed.firstRank
	if len(l.members) == 0 || l.members[len(l.members)-1].firstRank != firstRank {
		l.members = append(l.members, memberLog{prefix: l.prefix, firstRank: firstRank})
	}
	m := &l.members[len(l.members)-1]
	switch {
	case parsed.unfinished:
		m.hasUnfinished = true
	case l.positions[firstRank] == finishedPosition || len(m.segments) >= l.limit:
		m.truncated = true
		return unfinishedKey("", firstRank)
	case parsed.segment.number() < l.firstNumber(firstRank):
		return segmentKey("", firstRank, l.firstNumber(firstRank))
	}
	return name
}

// Visit implements blob.Scanner.
func (l *listing) Visit(name string, o blob.Object) {
	parsed, ok := parseName(name)
	if !ok || parsed.unfinished {
		return
	}
	s, ok := parsed.segment.withSize(o)
	if !ok {
		return
	}
	m := &l.members[len(l.members)-1]
	m.add(s)
	m.modified = o.Modified
}

// addOverlooked looks up the objects that seem to be missing from a listing. A listing can omit an object that is
// written concurrently, and still include a later one. It can also omit both a segment and the pieces that the
// segment replaces.
func (l *listing) addOverlooked(ctx context.Context, store *blob.Store, m *memberLog) error {
	listed := m.segments
	m.segments = nil
	expected := int64(l.firstNumber(m.firstRank)) * segmentBytes
	for len(listed) > 0 {
		var s storedSegment
		var found bool
		if listed[0].start > expected {
			var err error
			s, found, err = m.lookUp(ctx, store, expected)
			if err != nil {
				return fmt.Errorf("look for a log segment: %w", err)
			}
		}
		if !found {
			s = listed[0]
			listed = listed[1:]
		}
		m.add(s)
		expected = max(expected, s.next())
	}
	return nil
}

// lookUp finds the piece that begins at a position, or else its segment. A Writer removes pieces last,
// so this order cannot miss both.
func (m memberLog) lookUp(ctx context.Context, store *blob.Store, position int64) (_ storedSegment, found bool, _ error) {
	piece := storedSegment{start: position, isPiece: true}
	whole := storedSegment{start: position - position%segmentBytes}
	for _, candidate := range []storedSegment{piece, whole} {
		o, err := store.Stat(ctx, m.key(candidate))
		if errors.Is(err, blob.ErrNotFound) {
			continue
		}
		if err != nil {
			return storedSegment{}, false, err
		}
		if s, ok := candidate.withSize(o); ok && o.Bytes > 0 {
			return s, true, nil
		}
	}
	return storedSegment{}, false, nil
}
