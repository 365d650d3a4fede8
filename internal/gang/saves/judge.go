package saves

import (
	"cmp"
	"time"
)

// The quiet periods that end a save when the write counts cannot show that it is complete. They are multiples of the
// settle time.
const (
	// ShortPause applies to a save that responds to a stop signal. It also applies when new files are added to a complete save.
	ShortPause = 4
	// LongPause applies to all other saves. For a program that rarely saves, it grows up to longestPause, unless the
	// occasion is Urgent.
	LongPause    = 10
	longestPause = 60
	// stalledPause applies to a save that lacks its last files, and so looks like one that has stalled.
	stalledPause = 120
)

// intervalDivisor defines which writes belong to one save. Two writes do if the time between them is at most the time
// between saves, divided by intervalDivisor.
const intervalDivisor = 8

// Occasion says why a checkpoint is taken.
type Occasion int

const (
	// Periodic means that the program continues, so a later save can make up for a skipped one.
	Periodic Occasion = iota
	// Last means that the attempt ends after this checkpoint.
	Last
	// Urgent is like Last, but the attempt ends at a deadline whether or not it has saved.
	Urgent
)

// Verdict is the result of Judge.
type Verdict struct {
	// Incomplete, if not empty, says why the directories do not hold a complete save. Waiting does not change this
	// verdict: only further writes can.
	Incomplete string
	// Quiet is how long all files of all members must be unchanged before the save counts as complete. Doubt says why
	// that wait is needed.
	Quiet time.Duration
	Doubt string
	// Due is how long after the latest write a missing file is still expected, or 0.
	Due time.Duration
	// Declared is true if the program has written its marker.
	Declared bool
}

// doubt is a reason to wait for more files. The zero value is no doubt.
type doubt struct {
	why string
	// pause is how long all files must be unchanged, in milliseconds.
	pause int64
}

// evidence combines the reports of all members. Each time is the latest that any member reported, except that Ended
// is the earliest. Finished is true only if all members have finished, and at least one has written since the signal.
type evidence struct {
	Report
	// settle is the longest settle time of any member, in milliseconds.
	settle        int64
	occasion      Occasion
	hasCheckpoint bool
}

// Judge decides whether the members' directories hold a complete save. It needs a valid report from every member, and
// no member may be in the middle of a write. hasCheckpoint says that the gang has an earlier checkpoint to resume
// from.
func Judge(reports []Report, occasion Occasion, hasCheckpoint bool) Verdict {
	e := combine(reports)
	e.occasion = occasion
	e.hasCheckpoint = hasCheckpoint
	v := Verdict{Declared: e.Marker != ""}
	omitted, incomplete := e.missingFiles()
	v.Incomplete = cmp.Or(e.missingMarker(), incomplete)
	if v.Incomplete != "" || e.Finished {
		return v
	}
	d := e.unknownFiles()
	if omitted.pause > d.pause {
		d = omitted
	}
	v.Doubt = d.why
	v.Quiet = time.Duration(d.pause) * time.Millisecond
	v.Due = time.Duration(e.lastDue()) * time.Millisecond

	// If the program exited before the quiet period was over, the lack of further writes does not show that the save
	// is complete.
	endedEarly := d.why != "" && e.Ended != 0 && e.Ended-e.Changed < d.pause
	if endedEarly && (!e.Answered || omitted.why != "") {
		v.Incomplete = "the program may have ended in mid-save: " + d.why
	}
	return v
}

func combine(reports []Report) evidence {
	var e evidence
	allFinished := true
	for member, r := range reports {
		for _, s := range r.Series {
			s.member = member
			e.Series = append(e.Series, s)
		}
		e.settle = max(e.settle, r.Settle.Milliseconds())
		e.Marker = cmp.Or(e.Marker, r.Marker)
		e.Temporary = cmp.Or(e.Temporary, r.Temporary)
		e.Started = max(e.Started, r.Started)
		e.Changed = max(e.Changed, r.Changed)
		e.Signalled = max(e.Signalled, r.Signalled)
		if r.Ended != 0 && (e.Ended == 0 || r.Ended < e.Ended) {
			e.Ended = r.Ended
		}
		e.Unmarked = e.Unmarked || r.Unmarked
		e.Answered = e.Answered || r.Answered
		allFinished = allFinished && r.Finished
	}
	e.Finished = allFinished && e.Answered
	return e
}

// expectedPause returns the longest pause to expect within a save, given the interval since the previous save. Both
// are in milliseconds. minSettles is the minimum result, as a multiple of the settle time.
func (e *evidence) expectedPause(interval, minSettles int64) int64 {
	return min(max(interval/intervalDivisor, minSettles*e.settle), longestPause*e.settle)
}

// limitIfUrgent shortens a pause if the occasion is Urgent, because a preempting gang is then waiting for it to end.
func (e *evidence) limitIfUrgent(pause int64) int64 {
	switch {
	case e.occasion != Urgent:
		return pause
	case e.Answered:
		return min(pause, ShortPause*e.settle)
	}
	return min(pause, LongPause*e.settle)
}
