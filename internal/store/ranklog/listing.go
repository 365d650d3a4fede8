package ranklog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// pageSegments is how many segments of each member are listed for one page.
const pageSegments = 32

// listing collects the members of an attempt. It implements blob.Scanner.
type listing struct {
	prefix string
	// Of each member, it selects up to limit segments from its position on.
	positions map[int]int64
	limit     int

	members []member
}

// listMembers returns the whole logs below an attempt's prefix, in rank order.
func listMembers(ctx context.Context, store *blob.Store, prefix string) ([]member, error) {
	l := listing{prefix: prefix, limit: math.MaxInt}
	return l.run(ctx, store)
}

// listPage is like listMembers, but lists only the segments that the page at positions may need.
func listPage(ctx context.Context, store *blob.Store, prefix string, positions map[int]int64) ([]member, error) {
	l := listing{prefix: prefix, positions: positions, limit: pageSegments}
	return l.run(ctx, store)
}

func (l *listing) run(ctx context.Context, store *blob.Store) ([]member, error) {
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

// unfinishedNumber stands for the object with a member's unfinished lines.
const unfinishedNumber = -1

// parseName reports false for an object that no Writer has written.
func parseName(name string) (firstRank, number int, ok bool) {
	rankText, numberText, _ := strings.Cut(name, ".")
	firstRank, err := strconv.Atoi(rankText)
	if err != nil || firstRank < 0 || firstRank >= gang.MaxGPUs {
		return 0, 0, false
	}
	if name == unfinishedKey("", firstRank) {
		return firstRank, unfinishedNumber, true
	}
	number, err = strconv.Atoi(numberText)
	return firstRank, number, err == nil && number >= 0 && name == segmentKey("", firstRank, number)
}

// firstNumber returns the segment that holds a member's position.
func (l *listing) firstNumber(firstRank int) int {
	return int(max(l.positions[firstRank], 0) / segmentBytes)
}

// Seek implements blob.Scanner.
func (l *listing) Seek(name string) string {
	if name == "" && l.firstNumber(0) > 0 {
		return segmentKey("", 0, l.firstNumber(0))
	}
	firstRank, number, ok := parseName(name)
	if !ok {
		return name
	}
	if len(l.members) == 0 || l.members[len(l.members)-1].firstRank != firstRank {
		l.members = append(l.members, member{prefix: l.prefix, firstRank: firstRank})
	}
	m := &l.members[len(l.members)-1]
	switch {
	case number == unfinishedNumber:
		m.hasUnfinished = true
	case l.positions[firstRank] == finished || len(m.segments) >= l.limit:
		m.truncated = true
		return unfinishedKey("", firstRank)
	case number < l.firstNumber(firstRank):
		return segmentKey("", firstRank, l.firstNumber(firstRank))
	}
	return name
}

// Visit implements blob.Scanner.
func (l *listing) Visit(name string, o blob.Object) {
	_, number, ok := parseName(name)
	if !ok || number == unfinishedNumber || o.Bytes >= segmentBytes {
		return
	}
	m := &l.members[len(l.members)-1]
	m.segments = append(m.segments, newStoredSegment(number, o))
	m.modified = o.Modified
}

// addOverlooked looks up the segments that seem to be missing. The listing of a directory can omit a
// file that is written meanwhile, and still have a later one.
func (l *listing) addOverlooked(ctx context.Context, store *blob.Store, m *member) error {
	expected := l.firstNumber(m.firstRank)
	for i := 0; i < len(m.segments); i++ {
		if m.segments[i].number() > expected {
			o, err := store.Stat(ctx, segmentKey(l.prefix, m.firstRank, expected))
			if err != nil && !errors.Is(err, blob.ErrNotFound) {
				return fmt.Errorf("look for a log segment: %w", err)
			}
			if err == nil && o.Bytes < segmentBytes {
				m.segments = slices.Insert(m.segments, i, newStoredSegment(expected, o))
			}
		}
		expected = m.segments[i].number() + 1
	}
	return nil
}
