package saves

import (
	"cmp"
	"slices"
)

// unknownFiles returns why the save may still get files that earlier saves do not predict, and how long to wait for them.
func (e *evidence) unknownFiles() doubt {
	regular, since := e.regularSeries()
	declared := e.Marker != "" && (!e.Unmarked || regular != nil)
	if len(e.Series) == 0 || declared {
		return doubt{}
	}
	gap := e.longestGap(cmp.Or(since, e.Started))
	if regular == nil {
		return doubt{"a first save may have more files", e.limitIfUrgent(e.expectedPause(gap, LongPause))}
	}
	d := e.irregularity(regular, gap)

	// If the program saves on its own schedule, the wait must end before its next save. Two saves after a signal do
	// not prove such a schedule, because they may be a save that was already in progress and the response to the
	// signal.
	savesOnItsOwn := e.Signalled == 0 || len(regular.Writes) > 2 && regular.fromLatest(2).End > e.Signalled
	if savesOnItsOwn {
		d.pause = min(d.pause, gap*2/3)
	}
	d.pause = e.limitIfUrgent(d.pause)
	return d
}

// regularSeries returns the series that has been rewritten most recently, and the end of its previous write. It
// returns nil if no series has been rewritten.
func (e *evidence) regularSeries() (regular *Series, since int64) {
	for i := range e.Series {
		s := &e.Series[i]
		previous, repeated := s.previous()
		if repeated && s.exists() && previous.End > since {
			regular = s
			since = previous.End
		}
	}
	return regular, since
}

// irregularity says how the newest save differs from the one before. gap is the time between them.
func (e *evidence) irregularity(regular *Series, gap int64) doubt {
	long := e.expectedPause(gap, LongPause)
	var d doubt
	if e.Temporary != "" {
		d = doubt{e.Temporary + " may yet be renamed", long}
	}
	for i := range e.Series {
		s := &e.Series[i]
		switch {
		case !s.exists() || e.isFromStartup(s):
		case e.mayBeDifferentSaves(regular, s) && (!e.inLockstep(regular, s, 0) || reordered(regular, s)):
			d = doubt{s.Name + " is not part of every save", long}
		case s.Stalled:
			d = doubt{s.Name + " is late, and may have begun the next save", long}
		case d.why == "" && (s.Number == 1 || s.Resized):
			d = doubt{s.Name + " is new, and more files may follow", e.expectedPause(gap, ShortPause)}
		}
	}
	return d
}

// isFromStartup reports whether s was written at the program's start, and belongs to no save. That is so if s
// predates the first signal, and its rank has rewritten no file without a signal. The second condition is needed
// because a signal to a peer can start a save before this member has received its signal.
func (e *evidence) isFromStartup(s *Series) bool {
	if !e.Answered || s.fromLatest(0).Asked {
		return false
	}
	unrequested := func(w Write) bool { return !w.Asked }
	return !slices.ContainsFunc(e.Series, func(c Series) bool {
		return c.Rank == s.Rank && c.Number > s.Number && slices.ContainsFunc(c.Writes, unrequested)
	})
}

// mayBeDifferentSaves reports whether the latest writes of two series may belong to different saves. After a signal
// even a short distance counts, because a signal can start a save right after another one.
func (e *evidence) mayBeDifferentSaves(a, b *Series) bool {
	if a.Number == b.Number && e.respondsToSignal(a) && e.respondsToSignal(b) {
		return false
	}
	return !e.inSameSave(a, b) || e.Signalled != 0 && distance(a.fromLatest(0), b.fromLatest(0)) > e.settle
}

// respondsToSignal reports whether s was saved before the signal, and exactly once after it.
func (e *evidence) respondsToSignal(s *Series) bool {
	return len(s.Writes) >= 2 && s.fromLatest(1).End <= e.Signalled && e.Signalled <= s.fromLatest(0).Begin
}

// longestGap returns the longest time without a write, from since until the latest write.
func (e *evidence) longestGap(since int64) int64 {
	var writes []Write
	for _, s := range e.Series {
		writes = append(writes, s.Writes...)
	}
	slices.SortFunc(writes, func(a, b Write) int { return cmp.Compare(a.Begin, b.Begin) })
	var gap int64
	for _, w := range writes {
		gap = max(gap, w.Begin-since)
		since = max(since, w.End)
	}
	return gap
}
