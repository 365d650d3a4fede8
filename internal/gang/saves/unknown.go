package saves

import (
	"cmp"
	"slices"
)

// unknownFiles says why the save may have files that earlier saves do not predict, and how long to wait for them.
func (e *evidence) unknownFiles() doubt {
	regular, since := e.regular()
	declared := e.Marker != "" && (!e.Unmarked || regular != nil)
	if len(e.Series) == 0 || declared {
		return doubt{}
	}
	gap := e.longestGap(cmp.Or(since, e.Started))
	if regular == nil {
		return doubt{"a first save may have more files", e.limit(e.pause(gap, LongPause))}
	}
	d := e.irregularity(regular, gap)

	// The wait must end before the program's next unrequested save. Two saves after a signal do not prove that it
	// makes those: they may be a save that was in progress, and the response to the signal.
	savesOnItsOwn := e.Signalled == 0 || len(regular.Writes) > 2 && regular.back(2).End > e.Signalled
	if savesOnItsOwn {
		d.pause = min(d.pause, gap*2/3)
	}
	d.pause = e.limit(d.pause)
	return d
}

// regular returns the series that has repeated most recently, or nil, and the end of its previous write.
func (e *evidence) regular() (regular *Series, since int64) {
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
	long := e.pause(gap, LongPause)
	var d doubt
	if e.Temporary != "" {
		d = doubt{e.Temporary + " may yet be renamed", long}
	}
	for i := range e.Series {
		s := &e.Series[i]
		switch {
		case !s.exists() || e.isSetUp(s):
		case e.apart(regular, s) && (!e.inStep(regular, s, 0) || reordered(regular, s)):
			d = doubt{s.Name + " is not part of every save", long}
		case s.Stalled:
			d = doubt{s.Name + " is late, and may have begun the next save", long}
		case d.why == "" && (s.Number == 1 || s.Resized):
			d = doubt{s.Name + " is new, and more files may follow", e.pause(gap, ShortPause)}
		}
	}
	return d
}

// isSetUp reports whether s belongs to no save: it predates the first signal, and its rank has written no
// repeated file without a signal. A peer's signal can start a save before this member has had its own.
func (e *evidence) isSetUp(s *Series) bool {
	if !e.Answered || s.back(0).Asked {
		return false
	}
	unrequested := func(w Write) bool { return !w.Asked }
	return !slices.ContainsFunc(e.Series, func(c Series) bool {
		return c.Rank == s.Rank && c.Number > s.Number && slices.ContainsFunc(c.Writes, unrequested)
	})
}

// apart reports whether the latest writes may be of different saves. A signal can start a save right after another.
func (e *evidence) apart(a, b *Series) bool {
	if a.Number == b.Number && e.respondsToSignal(a) && e.respondsToSignal(b) {
		return false
	}
	return !e.together(a, b) || e.Signalled != 0 && distance(a.back(0), b.back(0)) > e.settle
}

// respondsToSignal reports whether s was saved before the signal, and exactly once after it.
func (e *evidence) respondsToSignal(s *Series) bool {
	return len(s.Writes) >= 2 && s.back(1).End <= e.Signalled && e.Signalled <= s.back(0).Begin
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
