package saves

import (
	"fmt"
	"slices"
	"strings"
)

// missingMarker returns why the save is incomplete if the marker is missing, or if a file changed after it. Otherwise
// it returns "".
func (e *evidence) missingMarker() string {
	if e.Marker == "" {
		return ""
	}
	var marked, markedBefore int64
	for _, s := range e.Series {
		if s.Role == Marker {
			previous, _ := s.previous()
			marked = max(marked, s.fromLatest(0).End)
			markedBefore = max(markedBefore, previous.End)
		}
	}
	if marked == 0 {
		return fmt.Sprintf("the marker %s has not been written", e.Marker)
	}
	for _, s := range e.Series {
		if s.Role != Deleted && s.fromLatest(0).End > marked+e.settle { // allows for clock skew
			return fmt.Sprintf("rank %d wrote %s after the marker %s", s.Rank, s.Name, e.Marker)
		}
		if s.Lived.End > marked+e.settle && s.Lived.Begin > markedBefore+e.settle {
			return fmt.Sprintf("rank %d deleted %s after the marker %s", s.Rank, s.Name, e.Marker)
		}
	}
	return ""
}

// missingFile is a file of earlier saves that the newest save does not have.
type missingFile struct {
	why  string
	file *Series
	// disputed is true if ranks disagree about the save. Otherwise the program may have left the file out.
	disputed bool
	// due is when the file would be written if this save had the timing of the previous one, or 0.
	due int64
}

// missingFiles examines the files that the newest save lacks. If the checkpoint needs one of them, incomplete says
// which. Otherwise, omitted says how long to wait before assuming that the program has omitted them all.
func (e *evidence) missingFiles() (omitted doubt, incomplete string) {
	for _, missing := range e.findMissing() {
		pause, mayOmit := e.omissionPause(missing)
		if !mayOmit {
			return doubt{}, missing.why
		}
		pause += max(0, missing.due-e.Changed)
		if pause > omitted.pause {
			omitted = doubt{missing.why, pause}
		}
	}
	return omitted, ""
}

// omissionPause returns the quiet period after which a missing file counts as omitted on purpose. mayOmit is false if
// the save cannot be complete without the file.
func (e *evidence) omissionPause(missing missingFile) (pause int64, mayOmit bool) {
	usual := e.limitIfUrgent(LongPause * e.settle)
	switch {
	case missing.disputed:
		return 0, false
	case e.isReplaced(missing):
		return usual, true
	case e.occasion == Periodic:
		return 0, false
	case missing.file.Passed || !e.hasCheckpoint:
		return usual, true
	}
	return stalledPause * e.settle, true
}

// findMissing compares every series with its own previous save, and with the other series.
func (e *evidence) findMissing() []missingFile {
	var all []missingFile
	for i := range e.Series {
		a := &e.Series[i]
		if a.Lacks != "" && !e.overtaken(a, 0) {
			// Files that differ only in a number may be those of different workers.
			all = append(all, missingFile{why: fmt.Sprintf("rank %d: %s", a.Rank, a.Lacks), file: a, disputed: a.Role != Deleted})
		}
		switch {
		case a.Role == Marker && strings.Contains(e.Marker, EachRank):
			if why := e.unequalMarker(a); why != "" {
				all = append(all, missingFile{why: why, file: a, disputed: true})
			}
		case a.Role != Deleted && len(a.Writes) >= 2:
			all = append(all, e.missingAfter(a)...)
		}
		if len(all) > 0 && all[len(all)-1].disputed {
			break // one disputed file decides the verdict
		}
	}
	return all
}

// missingAfter returns the files that should follow the latest write of a, and have not yet. It stops at the first
// disputed one.
func (e *evidence) missingAfter(a *Series) []missingFile {
	var all []missingFile
	for i := range e.Series {
		b := &e.Series[i]
		if b == a || b.Role == Folder || !e.isBehind(b, a) || e.overtaken(a, distance(a.fromLatest(1), b.fromLatest(0))) {
			continue
		}
		missing := missingFile{
			why:      describeUnequalSaves(a, b),
			file:     b,
			disputed: b.Role == Marker || areShards(a, b) || !e.tookPart(b.member, a),
		}
		if pairOf(a, b, 1, 0).areClosest() {
			missing.due = a.fromLatest(0).End + b.fromLatest(0).Begin - a.fromLatest(1).End
		}
		all = append(all, missing)
		if missing.disputed {
			break
		}
	}
	return all
}

// tookPart reports whether a member has written a file in the same save as the latest write of a.
func (e *evidence) tookPart(member int, a *Series) bool {
	return member == a.member || slices.ContainsFunc(e.Series, func(c Series) bool {
		isRecent := c.fromLatest(0).Begin > a.fromLatest(1).End
		return c.member == member && c.exists() && isRecent && !e.isBehind(&c, a)
	})
}

// isReplaced reports whether the rank of a missing file has instead written a file with a new name in the newest
// save. A new file counts as a replacement if the missing name was used only once. Otherwise it counts only if the
// gang is stopping, and the new file was written no earlier than the missing one was due.
func (e *evidence) isReplaced(missing missingFile) bool {
	regular, _ := e.regularSeries()
	return regular != nil && slices.ContainsFunc(e.Series, func(s Series) bool {
		isNewest := e.inSameSave(regular, &s) || s.fromLatest(0).Begin >= regular.fromLatest(0).Begin
		if s.Role != File || s.Number != 1 || !isNewest || s.member != missing.file.member || s.Rank != missing.file.Rank {
			return false
		}
		return missing.file.Number == 1 || e.occasion != Periodic && s.fromLatest(0).End+e.settle >= missing.due
	})
}

// lastDue returns how long after the latest write a missing file is still expected, in milliseconds, or 0.
func (e *evidence) lastDue() (due int64) {
	for _, missing := range e.findMissing() {
		if missing.due > e.Changed {
			due = max(due, missing.due-e.Changed+dueMargin*e.settle)
		}
	}
	return due
}

// dueMargin is how much later than in the previous save a file may be written, as a multiple of the settle time.
const dueMargin = 3

func describeUnequalSaves(a, b *Series) string {
	return fmt.Sprintf("%s of rank %d is from save %d, but %s of rank %d is from save %d", a.Name, a.Rank, a.Number, b.Name, b.Rank, b.Number)
}

// unequalMarker describes a marker that belongs to a different save than the marker a, or returns "". It applies only
// if every rank writes a marker.
func (e *evidence) unequalMarker(a *Series) string {
	for _, b := range e.Series {
		switch {
		case b.Role != Marker:
		case a.Step != b.Step:
			return fmt.Sprintf("%s and %s are markers of different steps", a.Name, b.Name)
		case a.Number > b.Number && !(a.NewStep && b.NewStep):
			return describeUnequalSaves(a, &b)
		}
	}
	return ""
}

// overtaken reports whether the program has made another save without a since the latest write of a. If so, the files
// that usually follow a within the given pause are no longer expected.
func (e *evidence) overtaken(a *Series, pause int64) bool {
	after := a.fromLatest(0).End + e.expectedPause(a.interval(e.Started), LongPause) + 2*pause
	return a.Role != Marker && slices.ContainsFunc(e.Series, func(c Series) bool {
		return c.Number > a.Number && c.fromLatest(0).Begin > after
	})
}
