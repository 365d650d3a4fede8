package saves

import (
	"math"
	"path"
	"slices"
	"strings"
	"unicode"
)

// This file decides which writes of two series belong to the same save. As long as every save has written both
// series, their writes are paired by count. Once a save skips one series, the counts stay unequal, so from then on
// the writes are paired by time.

// isBehind reports whether b is still expected to follow the latest write of a. a must have at least two writes.
func (e *evidence) isBehind(b, a *Series) bool {
	shards := areShards(a, b)
	switch {
	case !shards && (e.Finished || e.precedes(b.fromLatest(0), a.fromLatest(1))):
		return false // b would have been written by now
	case e.inLockstep(a, b, 1):
		return true
	case e.inSameSave(a, b) || e.inLockstep(a, b, 0):
		return false
	case shards && a.Number > b.Number:
		return true
	}
	if !pairOf(a, b, 1, 0).areClosest() {
		return false
	}
	// b was saved with the previous write of a. It is expected again if it was also saved with the write before that.
	usual := len(a.Writes) > 2 && len(b.Writes) > 1 && pairOf(a, b, 1, 1).areClosest()
	return usual || successiveFolders(a, b)
}

// areShards reports whether two series are different ranks' parts of one file. It returns false if a's latest write
// left its content unchanged. That excludes a file that all ranks write at their start, and that only a's rank
// rewrites in each save.
func areShards(a, b *Series) bool {
	return a.exists() && b.exists() && !a.Constant && slices.ContainsFunc(a.Kinds, func(kind uint32) bool { return slices.Contains(b.Kinds, kind) })
}

// successiveFolders reports whether the newest files are in folders such as step-20 and step-10.
func successiveFolders(a, b *Series) bool {
	first := path.Dir(a.Name)
	second := path.Dir(b.Name)
	return first != second && slices.Equal(strings.FieldsFunc(first, unicode.IsDigit), strings.FieldsFunc(second, unicode.IsDigit))
}

// precedes reports whether first came before second, and a long pause or the first signal separates them. That
// distinguishes the files that a program writes at its start from its first save.
func (e *evidence) precedes(first, second Write) bool {
	return first.End < second.Begin && (distance(first, second) >= LongPause*e.settle || second.Asked && !first.Asked)
}

// inSameSave reports whether the latest writes of two series are too close in time to belong to different saves.
func (e *evidence) inSameSave(a, b *Series) bool {
	return distance(a.fromLatest(0), b.fromLatest(0)) <= max(e.settle, a.interval(e.Started)/intervalDivisor)
}

// inLockstep reports whether a leads b by exactly the given number of writes, and their writes with equal numbers
// belonged to the same save. The order of writes varies between nodes, so it also consults the other files of b's
// member.
func (e *evidence) inLockstep(a, b *Series, ahead int) bool {
	if a.Number != b.Number+ahead || e.skipped(a, b, ahead) {
		return false
	}
	for i := range e.Series {
		c := &e.Series[i]
		besideB := c != b && c.Rank == b.Rank && c.Rank != a.Rank
		if besideB && c.Number == a.Number && c.exists() && e.skipped(c, b, ahead) {
			return false
		}
	}
	return true
}

// skipped reports whether the times show that a save has written only one of two series.
func (e *evidence) skipped(a, b *Series, ahead int) bool {
	const enough = 3
	pairs := min(len(a.Writes)-ahead, len(b.Writes))
	if pairs+ahead < 2 {
		return true
	}
	first := pairOf(a, b, ahead, pairs-1)
	shifted := 0 // counts the latest pairs that were immediately followed by the next write
	for back := pairs - 1; back >= 1-ahead; back-- {
		p := pairOf(a, b, ahead, back)
		swapped := a.Rank == b.Rank && first.pause > 0 && p.aFirst != first.aFirst
		if p.lapped || swapped && !p.areClosest() {
			return true
		}
		if p.gap > e.settle && (p.gap > p.pause/intervalDivisor || e.Marker != "") {
			shifted = 0
		} else {
			shifted++
		}
	}
	if shifted >= enough {
		return true
	}

	// Each of the latest writes is closest to the next write of the other series, which suggests that the pairing is
	// off by one. If that happened only once, the program may instead have saved twice in a row, unless the pause is
	// unusually long.
	usual := 2*first.pause + e.settle
	if pairs+ahead == 2 {
		usual = LongPause * e.settle
	}
	latest := pairOf(a, b, ahead, 1-ahead)
	followedAtOnce := latest.gap <= max(e.settle, latest.pause/(intervalDivisor*intervalDivisor))
	return followedAtOnce && (latest.pause == 0 || latest.pause > usual || shifted > 1)
}

// reordered reports whether two series with equal counts have just been written in a different order than before. One
// of them may then have begun the next save.
func reordered(a, b *Series) bool { return pairOf(a, b, 0, 0).aFirst != pairOf(a, b, 0, 1).aFirst }

// pair describes two writes that are assumed to belong to one save.
type pair struct {
	// pause is the time between the two writes. gap is the time from the end of both until either series was written again.
	pause, gap int64
	aFirst     bool
	// lapped is true if one series was written again before the other's write began.
	lapped bool
}

// areClosest reports whether the two writes are closer to each other than to the next write.
func (p pair) areClosest() bool { return p.pause < p.gap }

// pairOf pairs the write of b that is back writes before its latest with the corresponding write of a. ahead is the
// number of writes by which a leads b.
func pairOf(a, b *Series, ahead, back int) pair {
	wa := a.fromLatest(back + ahead)
	wb := b.fromLatest(back)
	p := pair{pause: distance(wa, wb), gap: math.MaxInt64, aFirst: wa.Begin < wb.Begin}
	next := func(w Write) {
		p.gap = min(p.gap, w.Begin-max(wa.End, wb.End))
		p.lapped = p.lapped || w.End < max(wa.Begin, wb.Begin)
	}
	if back+ahead > 0 {
		next(a.fromLatest(back + ahead - 1))
	}
	if back > 0 {
		next(b.fromLatest(back - 1))
	}
	return p
}
