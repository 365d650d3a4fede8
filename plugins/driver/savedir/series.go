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
	// maxBursts is how many files such as state-1 and state-2 may be written with short pauses and still count as one
	// save. Further files count as successive saves.
	maxBursts = 8
	// maxEarlier limits the names of earlier saves that a series keeps.
	maxEarlier = 1024
	// muchLonger is a factor. A pause counts as one between saves if it is this many times longer than a pause within a save.
	muchLonger = 8
)

// series numbers the saves of the files in one directory whose paths differ only in numbers.
//
// A save writes each slot at most once. (A slot is a path without its step number. See fileName.) A repeated slot or
// a different step therefore starts the next save.
//
// An unlabeled number, as in state-1 and state-2, may count either saves or shards. If such a file follows a long
// pause, the series guesses that it starts a new save. It undoes the guess if a slot of the earlier save is written
// again.
//
// Writes has one period for each of the latest saves, so len(Writes) <= Number. All times are in Unix milliseconds.
type series struct {
	checkpoint.History
	lastFile fileName
	// current maps the slots of the latest save to their paths. It is nil until this attempt writes one.
	current map[string]string
	// previousFiles is how many files the previous save had, and earlierSlots holds their slots.
	previousFiles int
	earlierSlots  map[string]bool
	// guessedSaves counts the latest saves whose boundaries were only guessed from a pause. earlierSlots has the
	// slots of all those saves.
	guessedSaves int
	// bursts counts the periods of writing in the latest save. burstFiles is the number of files in the last burst.
	bursts, burstFiles int
	// firstSlot is the slot that started the latest save. reordered is true if a different slot started the previous save.
	firstSlot string
	reordered bool
	// pause is the longest pause within the latest save, and afterPause holds the slots that were written after it.
	pause      saves.Write
	afterPause map[string]string
	// signalCount is the number of checkpoint signals that were sent before the series' latest write.
	signalCount int
	// deletedName is the name of a file of the latest save that no longer exists, or "". goneAt is when a scan
	// noticed the deletion, and deletedAt is when the series recorded it.
	deletedName       string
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
func (s *series) add(name string, file fileName, w saves.Write, signalCount int, longPause int64) {
	_, rewritten := s.current[file.slot]
	recurs := !rewritten && s.guessedSaves > 0 && s.earlierSlots[file.slot]
	var gap int64
	if s.current != nil {
		gap = max(0, w.Begin-s.latest().End)
	}
	switch {
	case recurs && gap*muchLonger < s.interval(): // the latest save has one more file than the previous one
		s.guessedSaves = 0
		s.Stepwise = false
	case recurs:
		s.mergeGuessed()
		s.begin(w, file)
	case rewritten && s.beganAtPause(file, gap, longPause):
		s.splitAtPause(file)
	case s.current == nil || rewritten || file.step != s.lastFile.step || s.respondsToNewSignal(file, signalCount):
		s.guessedSaves = 0
		s.begin(w, file)
	case gap == 0: // the file continues the burst
	case s.mayStartNextSave(file, gap) && (s.Stepwise || s.deletedName != "" || gap >= longPause || s.bursts >= maxBursts):
		s.beginGuessed(w, file)
	default:
		s.resume(w)
	}
	s.current[file.slot] = name
	s.afterPause[file.slot] = name
	s.Name = name
	s.lastFile = file
	s.latest().End = max(w.End, s.latest().End)
	s.Files++
	s.burstFiles++
	s.signalCount = signalCount
}

// beganAtPause is called for a slot that is written again. It reports whether the new write belongs to a save that
// had already begun, after the longest pause in what seemed to be the latest save.
func (s *series) beganAtPause(file fileName, gap, longPause int64) bool {
	if file.step != s.lastFile.step || s.afterPause[file.slot] != "" {
		return false
	}
	return (s.reordered || gap == 0) && s.pauseLength() >= max(longPause, gap*muchLonger)
}

// respondsToNewSignal reports whether a file with a new unlabeled number is the first write after a signal that
// followed a complete save.
func (s *series) respondsToNewSignal(file fileName, signalCount int) bool {
	complete := s.saved && s.Files >= s.previousFiles
	return signalCount != s.signalCount && complete && file.step == "" && file.stem != s.lastFile.stem
}

// beginGuessed starts a save that only a pause separates from the previous one.
func (s *series) beginGuessed(w saves.Write, file fileName) {
	if s.bursts >= maxBursts {
		s.Files = s.burstFiles
	}
	s.guessedSaves++
	s.Stepwise = true
	s.begin(w, file)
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

// describeMissing returns a message if the latest save has fewer files than the previous one, or "".
func (s *series) describeMissing() string {
	if s.Files >= s.previousFiles {
		return ""
	}
	return fmt.Sprintf("only %d of %d files like %s have been written", s.Files, s.previousFiles, shorten(s.Name))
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

// isStalled reports whether the latest save has a long pause that the previous save did not have.
func (s *series) isStalled(longPause int64) bool {
	before := s.Writes[max(0, len(s.Writes)-2)]
	return s.pauseLength() >= max(longPause, 2*(before.End-before.Begin))
}

// splitAtPause splits the latest save in two at its longest pause. That corrects the count when a save wrote only
// some files, and the next save seemed to complete it.
func (s *series) splitAtPause(file fileName) {
	files := s.afterPause
	later := *s.latest()
	later.Begin = s.pause.End
	s.latest().End = s.pause.Begin
	s.begin(later, file)
	s.current = files
	s.Files = len(files)
	s.firstSlot = ""
}

func (s *series) latest() *saves.Write { return &s.Writes[len(s.Writes)-1] }

// mayStartNextSave reports whether a new name may belong to the next save, rather than being a file that the latest
// save still lacks.
func (s *series) mayStartNextSave(file fileName, gap int64) bool {
	if file.stem == s.lastFile.stem || s.earlierSlots[file.slot] {
		return false
	}
	if s.Files >= s.previousFiles || s.deletedName != "" || s.earlierSlots[s.lastFile.slot] {
		return true
	}
	// The latest save has fewer files than the previous one. It has ended if this pause is comparable to the pause
	// between saves.
	betweenSaves := s.interval() > 0 && 2*gap > s.interval()
	return betweenSaves && file.step == "" && s.oneNumberVaries(file.slot)
}

// oneNumberVaries reports whether a slot differs from the earlier slots in exactly one number, so that they cannot
// contain both a step and a rank.
func (s *series) oneNumberVaries(slot string) bool {
	numbers := numberPattern.FindAllString(slot, -1)
	varying := make(map[int]bool)
	for other := range s.earlierSlots {
		for i, file := range numberPattern.FindAllString(other, -1) {
			if i >= len(numbers) || file != numbers[i] {
				varying[i] = true
			}
		}
	}
	return len(varying) == 1
}

// begin starts the next save, which has no files yet.
func (s *series) begin(w saves.Write, file fileName) {
	if s.guessedSaves <= 1 || len(s.earlierSlots) > maxEarlier {
		s.earlierSlots = make(map[string]bool)
		s.guessedSaves = min(s.guessedSaves, 1)
	}
	for slot := range s.current {
		s.earlierSlots[slot] = true
	}
	s.reordered = s.current != nil && s.firstSlot != file.slot
	s.previousFiles = s.Files
	s.wroteBefore = s.wroteAt

	s.Number++
	s.Writes = appendBounded(s.Writes, w, saves.MaxWrites)
	s.firstSlot = file.slot
	s.current = make(map[string]string)
	s.Files = 0
	s.bursts = 1
	s.burstFiles = 0
	s.pause = saves.Write{}
	s.afterPause = make(map[string]string)
	s.deletedName = ""
}

// appendBounded appends a value, and drops the oldest beyond a limit.
func appendBounded[T any](values []T, value T, limit int) []T {
	values = append(values, value)
	return values[max(0, len(values)-limit):]
}

// mergeGuessed merges the guessed saves once a name recurs, which shows that their files were parts of one save.
func (s *series) mergeGuessed() {
	end := s.latest().End
	s.Number -= s.guessedSaves
	s.Writes = s.Writes[:max(1, len(s.Writes)-s.guessedSaves)]
	for slot := range s.earlierSlots {
		s.current[slot] = ""
	}
	s.latest().End = end
	s.Files = len(s.current)
	s.guessedSaves = 0
	s.Stepwise = false
}

// recordDeletion looks for a file of the latest save that no longer exists.
func (s *series) recordDeletion(d *Dir, now int64) {
	if s.deletedName != "" {
		return
	}
	for _, name := range append(slices.Sorted(maps.Values(s.current)), s.Name) {
		if d.entries[strings.TrimSuffix(name, "/")] == nil {
			s.deletedName = name
			s.goneAt = d.changedAt.UnixMilli()
			s.deletedAt = now
			return
		}
	}
}
