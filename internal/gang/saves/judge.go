package saves

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Pauses within a save for which numbers give no evidence, in settle times.
const (
	// ShortPause applies to the answer to a stop signal, and to new files that join a complete save.
	ShortPause = 4
	// LongPause applies otherwise. It grows up to longestPause for a program that rarely saves.
	LongPause    = 10
	longestPause = 60
)

// intervalShare is the fraction of the time between saves within which writes are of one save.
const intervalShare = 8

// Verdict is the result of Judge.
type Verdict struct {
	// Incomplete says why the directories do not hold a whole save. No amount of time changes that.
	Incomplete string
	// Quiet is how long no file must have changed on any member, because of Doubt.
	Quiet time.Duration
	Doubt string
	// Declared is true if the program has written its marker.
	Declared bool
}

// evidence is the combined reports of a gang.
type evidence struct {
	Report
	settle int64
}

// Judge examines the valid reports of all members, none of which is writing. stopping says that
// the attempt ends whether or not it saves.
func Judge(reports []Report, stopping bool) Verdict {
	e := combine(reports)
	v := Verdict{Incomplete: cmp.Or(e.missingMarker(), e.missingFile()), Declared: e.Marker != ""}
	if v.Incomplete != "" || e.Finished || v.Declared && !e.Unmarked {
		return v
	}
	pause := int64(0)
	if v.Doubt, pause = e.doubt(); stopping && e.Answered {
		pause = min(pause, ShortPause*e.settle)
	}
	if v.Quiet = time.Duration(pause) * time.Millisecond; e.Ended != 0 && !e.Answered && v.Doubt != "" && e.Ended-e.Changed < pause {
		v.Incomplete = "the program may have ended in mid-save: " + v.Doubt
	}
	return v
}

func combine(reports []Report) evidence {
	e := evidence{Report: Report{Finished: true}}
	for _, r := range reports {
		e.Series, e.settle = append(e.Series, r.Series...), max(e.settle, r.Settle.Milliseconds())
		e.Marker, e.Temporary = cmp.Or(e.Marker, r.Marker), cmp.Or(e.Temporary, r.Temporary)
		e.Started, e.Changed, e.Signalled = max(e.Started, r.Started), max(e.Changed, r.Changed), max(e.Signalled, r.Signalled)
		e.Ended = min(cmp.Or(e.Ended, r.Ended), cmp.Or(r.Ended, e.Ended))
		e.Unmarked, e.Answered, e.Finished = e.Unmarked || r.Unmarked, e.Answered || r.Answered, e.Finished && r.Finished
	}
	e.Finished = e.Finished && e.Answered
	return e
}

// missingMarker names a file that no marker has followed.
func (e *evidence) missingMarker() string {
	if e.Marker == "" {
		return ""
	}
	var marked, before int64
	for _, s := range e.Series {
		if s.Role == Marker {
			previous, _ := s.previous()
			marked, before = max(marked, s.back(0).End), max(before, previous.End)
		}
	}
	if marked == 0 {
		return fmt.Sprintf("the marker %s has not been written", e.Marker)
	}
	for _, s := range e.Series {
		if s.Role != Deleted && s.back(0).End > marked+e.settle { // allows for clock skew
			return fmt.Sprintf("rank %d wrote %s after the marker %s", s.Rank, s.Name, e.Marker)
		}
		if s.Lived.End > marked+e.settle && s.Lived.Begin > before+e.settle {
			return fmt.Sprintf("rank %d deleted %s after the marker %s", s.Rank, s.Name, e.Marker)
		}
	}
	return ""
}

// missingFile names a file that the newest save has yet to write.
func (e *evidence) missingFile() string {
	for i := range e.Series {
		a := &e.Series[i]
		if a.Lacks != "" && !e.overtaken(a, 0) {
			return fmt.Sprintf("rank %d: %s", a.Rank, a.Lacks)
		}
		if a.Role == Marker && strings.Contains(e.Marker, EachRank) {
			if why := e.unequalMarker(a); why != "" {
				return why
			}
			continue
		}
		if a.Role == Deleted || len(a.Writes) < 2 {
			continue
		}
		for j := range e.Series {
			if b := &e.Series[j]; i != j && b.Role != Folder && e.behind(b, a) && !e.overtaken(a, distance(a.back(1), b.back(0))) {
				return unequal(a, b)
			}
		}
	}
	return ""
}

func unequal(a, b *Series) string {
	return fmt.Sprintf("%s of rank %d is from save %d, but %s of rank %d is from save %d", a.Name, a.Rank, a.Number, b.Name, b.Rank, b.Number)
}

// unequalMarker names a marker that is of another save than a, if every rank writes one.
func (e *evidence) unequalMarker(a *Series) string {
	for _, b := range e.Series {
		switch {
		case b.Role != Marker:
		case a.Step != b.Step:
			return fmt.Sprintf("%s and %s are markers of different steps", a.Name, b.Name)
		case a.Number > b.Number && !(a.NewStep && b.NewStep):
			return unequal(a, &b)
		}
	}
	return ""
}

// overtaken reports whether the program has since made another save without a, so that what
// usually follows a within the given pause will not come.
func (e *evidence) overtaken(a *Series, pause int64) bool {
	after := a.back(0).End + e.pause(a.interval(e.Started), LongPause) + 2*pause
	return a.Role != Marker && slices.ContainsFunc(e.Series, func(c Series) bool { return c.Number > a.Number && c.back(0).Begin > after })
}

// pause is the longest pause to expect in a save that comes after the given interval.
func (e *evidence) pause(interval, least int64) int64 {
	return min(max(interval/intervalShare, least*e.settle), longestPause*e.settle)
}

// doubt says why the save may have files that the numbers do not predict, and how long to wait for them.
func (e *evidence) doubt() (why string, pause int64) {
	var regular *Series // the series that has repeated most recently
	since := int64(0)
	for i := range e.Series {
		if w, repeated := e.Series[i].previous(); repeated && e.Series[i].exists() && w.End > since {
			regular, since = &e.Series[i], w.End
		}
	}
	gap := e.longestGap(cmp.Or(since, e.Started))
	switch {
	case len(e.Series) == 0 || regular != nil && e.Marker != "":
		return "", 0
	case regular == nil:
		return "a first save may have more files", e.pause(gap, LongPause)
	case e.Temporary != "":
		why, pause = e.Temporary+" may yet be renamed", e.pause(gap, LongPause)
	}
	for i := range e.Series {
		switch s := &e.Series[i]; {
		case !s.exists() || e.Answered && !s.back(0).Asked && e.setUp(s):
		case e.apart(regular, s) && (!e.inStep(regular, s, 0) || reordered(regular, s)):
			why, pause = s.Name+" is not part of every save", e.pause(gap, LongPause)
		case s.Stalled:
			why, pause = s.Name+" is late, and may have begun the next save", e.pause(gap, LongPause)
		case why == "" && (s.Number == 1 || s.Resized):
			why, pause = s.Name+" is new, and more files may follow", e.pause(gap, ShortPause)
		}
	}
	// The wait must end before the program's next own save. Two saves after a signal may be one in progress and the answer.
	if e.Signalled == 0 || len(regular.Writes) > 2 && regular.back(2).End > e.Signalled {
		pause = min(pause, gap*2/3)
	}
	return why, pause
}

// setUp reports whether s belongs to no save: its rank has written no repeated file without a signal. A
// peer's signal can start a save before this member has had its own.
func (e *evidence) setUp(s *Series) bool {
	return !slices.ContainsFunc(e.Series, func(c Series) bool {
		return c.Rank == s.Rank && c.Number > s.Number && slices.ContainsFunc(c.Writes, func(w Write) bool { return !w.Asked })
	})
}

// apart reports whether the latest writes may be of different saves. A signal can start a save right after another.
func (e *evidence) apart(a, b *Series) bool {
	return !e.together(a, b) || e.Signalled != 0 && distance(a.back(0), b.back(0)) > e.settle
}

// longestGap returns the longest time without a write, from since until the latest write.
func (e *evidence) longestGap(since int64) (gap int64) {
	var writes []Write
	for _, s := range e.Series {
		writes = append(writes, s.Writes...)
	}
	slices.SortFunc(writes, func(a, b Write) int { return cmp.Compare(a.Begin, b.Begin) })
	for _, w := range writes {
		gap, since = max(gap, w.Begin-since), max(since, w.End)
	}
	return gap
}
