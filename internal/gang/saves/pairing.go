package saves

import (
	"math"
	"path"
	"slices"
	"strings"
	"unicode"
)

// Two series are paired by their write counts as long as every save has written both. Once a save skips one of them,
// the counts stay unequal, so from then on they are paired by time.

// behind reports whether b is still expected to follow the latest write of a. a must have at least two writes.
func (e *evidence) behind(b, a *Series) bool {
	shards := areShards(a, b)
	switch {
	case !shards && (e.Finished || e.precedes(b.back(0), a.back(1))):
		return false // it would have been written by now
	case e.inStep(a, b, 1):
		return true
	case e.together(a, b) || e.inStep(a, b, 0):
		return false
	case shards && a.Number > b.Number:
		return true
	}
	if !pairOf(a, b, 1, 0).nearest() {
		return false
	}
	// b was saved with the previous write of a. It is expected again if it was also saved with the write before that.
	usual := len(a.Writes) > 2 && len(b.Writes) > 1 && pairOf(a, b, 1, 1).nearest()
	return usual || successiveFolders(a, b)
}

// areShards reports whether two series are different ranks' parts of one file. That excludes a file that
// all ranks write at their start, and that the saves of a's rank rewrite with the same content.
func areShards(a, b *Series) bool {
	return a.exists() && b.exists() && !a.Constant && slices.ContainsFunc(a.Kinds, func(kind uint32) bool { return slices.Contains(b.Kinds, kind) })
}

// successiveFolders reports whether the newest files are in folders such as step-20 and step-10.
func successiveFolders(a, b *Series) bool {
	first := path.Dir(a.Name)
	second := path.Dir(b.Name)
	return first != second && slices.Equal(strings.FieldsFunc(first, unicode.IsDigit), strings.FieldsFunc(second, unicode.IsDigit))
}

// precedes reports whether a long pause or the first signal separates two writes. That is how a program's set-up
// differs from its first save.
func (e *evidence) precedes(first, second Write) bool {
	return first.End < second.Begin && (distance(first, second) >= LongPause*e.settle || second.Asked && !first.Asked)
}

// together reports whether the latest writes of two series are too close to be of different saves.
func (e *evidence) together(a, b *Series) bool {
	return distance(a.back(0), b.back(0)) <= max(e.settle, a.interval(e.Started)/intervalShare)
}

// inStep reports whether a has exactly ahead more writes than b, and writes with the same number belonged to one
// save. The order of writes varies between nodes, so it also consults the other files of b's member.
func (e *evidence) inStep(a, b *Series, ahead int) bool {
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
	shifted := 0 // counts the latest pairs that the next write has followed at once
	for back := pairs - 1; back >= 1-ahead; back-- {
		p := pairOf(a, b, ahead, back)
		swapped := a.Rank == b.Rank && first.pause > 0 && p.aFirst != first.aFirst
		if p.lapped || swapped && !p.nearest() {
			return true
		}
		if p.gap > e.settle && (p.gap > p.pause/intervalShare || e.Marker != "") {
			shifted = 0
		} else {
			shifted++
		}
	}
	if shifted >= enough {
		return true
	}

	// Each of the latest writes is closest to the next write of the other series. If that happened only once, it may
	// be two saves in a row, unless the pause is unusually long.
	usual := 2*first.pause + e.settle
	if pairs+ahead == 2 {
		usual = LongPause * e.settle
	}
	latest := pairOf(a, b, ahead, 1-ahead)
	followedAtOnce := latest.gap <= max(e.settle, latest.pause/(intervalShare*intervalShare))
	return followedAtOnce && (latest.pause == 0 || latest.pause > usual || shifted > 1)
}

// reordered reports whether two series with equal counts have just been written in a different order than before. One
// of them may then have begun the next save.
func reordered(a, b *Series) bool { return pairOf(a, b, 0, 0).aFirst != pairOf(a, b, 0, 1).aFirst }

// pair describes two writes that are supposed to be of one save.
type pair struct {
	// pause is the time between the two writes, and gap the time until either series was written again.
	pause, gap int64
	aFirst     bool
	// lapped is true if one was written again before the other began.
	lapped bool
}

func (p pair) nearest() bool { return p.pause < p.gap }

// pairOf pairs a write of b, counted back from its latest, with that of a.
func pairOf(a, b *Series, ahead, back int) pair {
	wa := a.back(back + ahead)
	wb := b.back(back)
	p := pair{pause: distance(wa, wb), gap: math.MaxInt64, aFirst: wa.Begin < wb.Begin}
	next := func(w Write) {
		p.gap = min(p.gap, w.Begin-max(wa.End, wb.End))
		p.lapped = p.lapped || w.End < max(wa.Begin, wb.Begin)
	}
	if back+ahead > 0 {
		next(a.back(back + ahead - 1))
	}
	if back > 0 {
		next(b.back(back - 1))
	}
	return p
}
