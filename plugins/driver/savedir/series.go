package savedir

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

const (
	// maxBursts is how many files such as state-1 and state-2 may be written with short pauses before they count as
	// successive saves.
	maxBursts = 8
	// maxEarlier limits the names of earlier saves that a series keeps.
	maxEarlier = 1024
	// muchLonger is how many times longer than a pause within a save another pause must be to count as a pause between saves.
	muchLonger = 8
)

// series numbers the saves of the files in one directory whose paths differ only in numbers.
//
// A save writes each slot (see fileName) at most once, so a repeated slot or another step starts the next save. An
// unlabeled number, as in state-1 and state-2, may count either saves or shards. After a long pause, such a file is
// guessed to start a new save. The guess is undone if a slot of the earlier save recurs.
//
// Writes has one period for each of the latest saves, so len(Writes) <= Number.
type series struct {
	checkpoint.History
	last fileName
	// current maps the slots of the latest save to their paths. It is nil until this attempt writes one.
	current map[string]string
	// expected is how many files the previous save had, and earlier holds their slots.
	expected int
	earlier  map[string]bool
	// guessed counts the latest saves whose boundaries were only guessed from a pause. earlier covers all of them.
	guessed int
	// bursts counts the periods of writing in the latest save. burstFiles is the number of files in the last burst.
	bursts, burstFiles int
	// first is the slot that started the latest save. reordered is true if a different slot started the previous save.
	first     string
	reordered bool
	// pause is the longest pause within the latest save, and afterPause holds the slots that were written after it.
	pause      saves.Write
	afterPause map[string]string
	// request is the number of signals before the series' latest write.
	request int
	// deleted is the name of a file of the latest save that is gone. goneAt is when a scan found that out, and
	// deletedAt is when it was recorded.
	deleted           string
	goneAt, deletedAt int64
	// recordedAt is when the series' latest write was noticed, and modified is when that content was written.
	recordedAt, modified int64
	// wroteAt is when the last file of the latest save was written, and wroteBefore is the same for the previous
	// save. Unlike Writes, they order the files within a burst. They are 0 if unknown.
	wroteAt, wroteBefore int64
	// saved is true once one of the series' files has been part of a snapshot.
	saved bool
	// constant is true if the latest save rewrote all of its files with unchanged content.
	constant bool
}

// add records a written file. A file that is written again, or with another step, starts the next save. So does a
// file with a new unlabeled number, if a signal or a long pause has preceded it.
func (s *series) add(name string, n fileName, w saves.Write, request int, longPause int64) {
	_, again := s.current[n.slot]
	recurs := !again && s.guessed > 0 && s.earlier[n.slot]
	var gap int64
	if s.current != nil {
		gap = max(0, w.Begin-s.latest().End)
	}
	switch {
	case recurs && gap*muchLonger < s.interval(): // the latest save has one more file than the previous one
		s.guessed = 0
		s.Stepwise = false
	case recurs:
		s.mergeGuessed()
		s.begin(w, n)
	case again && s.beganAtPause(n, gap, longPause):
		s.splitAtPause(n)
	case s.current == nil || again || n.step != s.last.step || s.respondsToNewSignal(n, request):
		s.guessed = 0
		s.begin(w, n)
	case gap == 0: // the file continues the burst
	case s.succeeds(n, gap) && (s.Stepwise || s.deleted != "" || gap >= longPause || s.bursts >= maxBursts):
		s.beginGuessed(w, n)
	default:
		s.resume(w)
	}
	s.current[n.slot] = name
	s.afterPause[n.slot] = name
	s.Name = name
	s.last = n
	s.latest().End = max(w.End, s.latest().End)
	s.Files++
	s.burstFiles++
	s.request = request
}

// beganAtPause reports whether a repeated slot belongs to a save that began after the latest save's longest pause.
func (s *series) beganAtPause(n fileName, gap, longPause int64) bool {
	if n.step != s.last.step || s.afterPause[n.slot] != "" {
		return false
	}
	return (s.reordered || gap == 0) && s.pauseLength() >= max(longPause, gap*muchLonger)
}

// respondsToNewSignal reports whether a file with a new unlabeled number is the first write after a signal that
// followed a complete save.
func (s *series) respondsToNewSignal(n fileName, request int) bool {
	complete := s.saved && s.Files >= s.expected
	return request != s.request && complete && n.step == "" && n.stem != s.last.stem
}

// beginGuessed starts a save that only a pause separates from the previous one.
func (s *series) beginGuessed(w saves.Write, n fileName) {
	if s.bursts >= maxBursts {
		s.Files = s.burstFiles
	}
	s.guessed++
	s.Stepwise = true
	s.begin(w, n)
}

// resume continues the latest save after a pause.
func (s *series) resume(w saves.Write) {
	s.bursts++
	s.burstFiles = 0
	if w.Begin-s.latest().End > s.pauseLength() {
		s.pause = saves.Write{Begin: s.latest().End, End: w.Begin}
		s.afterPause = make(map[string]string)
	}
}

func (s *series) pauseLength() int64 { return s.pause.End - s.pause.Begin }

// lacks returns a message if the latest save has fewer files than the previous one, or "".
func (s *series) lacks() string {
	if s.Files >= s.expected {
		return ""
	}
	return fmt.Sprintf("only %d of %d files like %s have been written", s.Files, s.expected, shorten(s.Name))
}

// interval returns the time between the last two saves, or 0.
func (s *series) interval() int64 {
	if len(s.Writes) < 2 {
		return 0
	}
	return s.latest().Begin - s.previousEnd()
}

// previousEnd returns when the previous save ended, or 0.
func (s *series) previousEnd() int64 {
	if len(s.Writes) < 2 {
		return 0
	}
	return s.Writes[len(s.Writes)-2].End
}

// stalled reports whether the latest save has a long pause that the previous save did not have.
func (s *series) stalled(longPause int64) bool {
	before := s.Writes[max(0, len(s.Writes)-2)]
	return s.pauseLength() >= max(longPause, 2*(before.End-before.Begin))
}

// splitAtPause splits the latest save in two at its longest pause. That corrects the count when a save wrote only
// some files, and the next save seemed to complete it.
func (s *series) splitAtPause(n fileName) {
	files := s.afterPause
	later := *s.latest()
	later.Begin = s.pause.End
	s.latest().End = s.pause.Begin
	s.begin(later, n)
	s.current = files
	s.Files = len(files)
	s.first = ""
}

func (s *series) latest() *saves.Write { return &s.Writes[len(s.Writes)-1] }

// succeeds reports whether a new name may belong to the next save, rather than being a file that the latest save still lacks.
func (s *series) succeeds(n fileName, gap int64) bool {
	if n.stem == s.last.stem || s.earlier[n.slot] {
		return false
	}
	if s.Files >= s.expected || s.deleted != "" || s.earlier[s.last.slot] {
		return true
	}
	// The latest save has fewer files than the previous one. It has ended if this pause is comparable to the pause
	// between saves.
	betweenSaves := s.interval() > 0 && 2*gap > s.interval()
	return betweenSaves && n.step == "" && s.oneNumberVaries(n.slot)
}

// oneNumberVaries reports whether a slot differs from the earlier slots in exactly one number, so that they cannot
// contain both a step and a rank.
func (s *series) oneNumberVaries(slot string) bool {
	numbers := number.FindAllString(slot, -1)
	varying := make(map[int]bool)
	for other := range s.earlier {
		for i, n := range number.FindAllString(other, -1) {
			if i >= len(numbers) || n != numbers[i] {
				varying[i] = true
			}
		}
	}
	return len(varying) == 1
}

// begin starts the next save, which has no files yet.
func (s *series) begin(w saves.Write, n fileName) {
	if s.guessed <= 1 || len(s.earlier) > maxEarlier {
		s.earlier = make(map[string]bool)
		s.guessed = min(s.guessed, 1)
	}
	for slot := range s.current {
		s.earlier[slot] = true
	}
	s.reordered = s.current != nil && s.first != n.slot
	s.expected = s.Files
	s.wroteBefore = s.wroteAt

	s.Number++
	s.Writes = appendBounded(s.Writes, w, saves.MaxWrites)
	s.first = n.slot
	s.current = make(map[string]string)
	s.Files = 0
	s.bursts = 1
	s.burstFiles = 0
	s.pause = saves.Write{}
	s.afterPause = make(map[string]string)
	s.deleted = ""
}

// appendBounded appends a value, and drops the oldest beyond a limit.
func appendBounded[T any](values []T, value T, limit int) []T {
	values = append(values, value)
	return values[max(0, len(values)-limit):]
}

// mergeGuessed merges the guessed saves once a name recurs, which shows that their files were parts of one save.
func (s *series) mergeGuessed() {
	end := s.latest().End
	s.Number -= s.guessed
	s.Writes = s.Writes[:max(1, len(s.Writes)-s.guessed)]
	for slot := range s.earlier {
		s.current[slot] = ""
	}
	s.latest().End = end
	s.Files = len(s.current)
	s.guessed = 0
	s.Stepwise = false
}

// recordDeletion looks for a file of the latest save that no longer exists.
func (s *series) recordDeletion(d *Dir, now int64) {
	if s.deleted != "" {
		return
	}
	for _, name := range append(slices.Sorted(maps.Values(s.current)), s.Name) {
		if d.entries[strings.TrimSuffix(name, "/")] == nil {
			s.deleted = name
			s.goneAt = d.changedAt.UnixMilli()
			s.deletedAt = now
			return
		}
	}
}
