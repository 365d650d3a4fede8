package savedir

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

const (
	// maxBursts is how many files such as state-1 and state-2 may be written with short pauses
	// before they count as successive saves.
	maxBursts = 8
	// maxEarlier bounds the names that a series remembers of earlier saves.
	maxEarlier = 1024
	// muchLonger is the ratio at which one pause is between saves and another within one.
	muchLonger = 8
)

var (
	stepNumber = regexp.MustCompile(`(?i)(step|epoch|iter|iteration)s?[-_=.]?[0-9]+|(checkpoint|ckpt)[-_=.]?[0-9]+/`)
	partNumber = regexp.MustCompile(`(?i)(rank|shard|part|node|host|worker|process|gpu|rng_state|random_states)[-_=.]?[0-9]+|[0-9]+-of-|[0-9_]+\.distcp`)
	// folderNumber matches the first folder that has a number.
	folderNumber = regexp.MustCompile(`^[^0-9]*[0-9][^/]*/`)
)

// fileName is a path, split by what its numbers mean.
type fileName struct {
	// step has the numbers that count saves: those with a label such as "epoch", or else those of the first numbered folder.
	step string
	// slot is the path without them, and stem is also without the numbers of ranks and shards.
	slot, stem string
}

func parseName(name string) (n fileName) {
	takeStep := func(match string) string { n.step += match; return pattern(match) }
	if n.slot = stepNumber.ReplaceAllStringFunc(name, takeStep); n.step == "" && !partNumber.MatchString(folderNumber.FindString(name)) {
		n.slot = folderNumber.ReplaceAllStringFunc(name, takeStep)
	}
	n.stem = partNumber.ReplaceAllStringFunc(n.slot, pattern)
	return n
}

// series numbers the saves of the files in one directory whose paths differ only in numbers.
type series struct {
	checkpoint.History
	last fileName
	// current maps the slots of the latest save to their paths. It is nil until this attempt writes one.
	current map[string]string
	// expected is how many files the save before had, and earlier has their slots.
	expected int
	earlier  map[string]bool
	// guessed counts the latest saves that only a pause has told apart. earlier covers all of them.
	guessed int
	// bursts counts the periods of writing in the latest save; the last had burstFiles files.
	bursts, burstFiles int
	// first is the slot that began the latest save, and reordered is true if another began the one before.
	first     string
	reordered bool
	// pause is the longest within the latest save, and afterPause has the slots that were written since.
	pause      saves.Write
	afterPause map[string]string
	// request counts the signals before its latest write.
	request int
	// deleted names a file of the latest save that is gone. A scan found that by goneAt, and it was recorded at deletedAt.
	deleted           string
	goneAt, deletedAt int64
	// recordedAt is when its latest write was noticed, and modified when that content was made.
	recordedAt, modified int64
	// saved is true once one of its files has been part of a snapshot.
	saved bool
	// constant is true if the latest save has changed the content of none of its files.
	constant bool
}

// add records a written file. A file that is written again, or with another step, begins the next
// save. So does one with an unlabelled new number, if a signal or a long pause has preceded it.
func (s *series) add(name string, n fileName, w saves.Write, request int, longPause int64) {
	_, again := s.current[n.slot]
	recurs, gap := !again && s.guessed > 0 && s.earlier[n.slot], int64(0)
	if s.current != nil {
		gap = max(0, w.Begin-s.latest().End)
	}
	switch {
	case recurs && gap*muchLonger < s.interval(): // the latest save has one more file than the one before
		s.guessed, s.Stepwise = 0, false
	case recurs:
		s.mergeGuessed()
		s.begin(w, n)
	case again && n.step == s.last.step && s.afterPause[n.slot] == "" && (s.reordered || gap == 0) &&
		s.pause.End-s.pause.Begin >= max(longPause, gap*muchLonger):
		s.splitAtPause(n)
	case s.current == nil || again || n.step != s.last.step, request != s.request && s.saved && n.step == "" && n.stem != s.last.stem && s.Files >= s.expected:
		s.guessed = 0
		s.begin(w, n)
	case gap == 0:
	case s.succeeds(n, gap) && (s.Stepwise || s.deleted != "" || gap >= longPause || s.bursts >= maxBursts):
		if s.bursts >= maxBursts {
			s.Files = s.burstFiles
		}
		s.guessed, s.Stepwise = s.guessed+1, true
		s.begin(w, n)
	default:
		if s.bursts, s.burstFiles = s.bursts+1, 0; gap > s.pause.End-s.pause.Begin {
			s.pause, s.afterPause = saves.Write{Begin: s.latest().End, End: w.Begin}, make(map[string]string)
		}
	}
	s.current[n.slot], s.afterPause[n.slot], s.Name, s.last, s.latest().End = name, name, name, n, max(w.End, s.latest().End)
	s.Files, s.burstFiles, s.request = s.Files+1, s.burstFiles+1, request
}

// interval is the time between the last two saves, or 0.
func (s *series) interval() int64 {
	if len(s.Writes) < 2 {
		return 0
	}
	return s.latest().Begin - s.previousEnd()
}

// previousEnd is when the save before the latest ended, or 0.
func (s *series) previousEnd() int64 {
	if len(s.Writes) < 2 {
		return 0
	}
	return s.Writes[len(s.Writes)-2].End
}

// stalled reports whether the latest save has a long pause that the one before did not have.
func (s *series) stalled(longPause int64) bool {
	before := s.Writes[max(0, len(s.Writes)-2)]
	return s.pause.End-s.pause.Begin >= max(longPause, 2*(before.End-before.Begin))
}

// splitAtPause corrects the count after a save of only some files, which the next had seemed to complete.
func (s *series) splitAtPause(n fileName) {
	later, files := *s.latest(), s.afterPause
	later.Begin, s.latest().End = s.pause.End, s.pause.Begin
	s.begin(later, n)
	s.current, s.Files, s.first = files, len(files), ""
}

func (s *series) latest() *saves.Write { return &s.Writes[len(s.Writes)-1] }

// succeeds reports whether a new name may be of the next save, rather than one that the latest still lacks.
func (s *series) succeeds(n fileName, gap int64) bool {
	shrunk := len(s.earlier) > 0 && s.interval() > 0 && 2*gap > s.interval()
	return n.stem != s.last.stem && !s.earlier[n.slot] && (s.Files >= s.expected || shrunk && n.step == "" && s.oneNumberVaries(n.slot) || s.deleted != "" || s.earlier[s.last.slot])
}

// oneNumberVaries reports whether a slot and the earlier ones differ in one place, so that they cannot have both a step and a rank.
func (s *series) oneNumberVaries(slot string) bool {
	numbers, varying := number.FindAllString(slot, -1), make(map[int]bool)
	for other := range s.earlier {
		for i, n := range number.FindAllString(other, -1) {
			if i >= len(numbers) || n != numbers[i] {
				varying[i] = true
			}
		}
	}
	return len(varying) == 1
}

func (s *series) begin(w saves.Write, n fileName) {
	s.reordered, s.first, s.pause, s.afterPause = s.current != nil && s.first != n.slot, n.slot, saves.Write{}, make(map[string]string)
	if s.guessed <= 1 || len(s.earlier) > maxEarlier {
		s.earlier, s.guessed = make(map[string]bool), min(s.guessed, 1)
	}
	for slot := range s.current {
		s.earlier[slot] = true
	}
	s.Number, s.Writes = s.Number+1, append(s.Writes[max(0, len(s.Writes)+1-saves.MaxWrites):], w)
	s.current, s.expected, s.Files, s.bursts, s.burstFiles, s.deleted = make(map[string]string), s.Files, 0, 1, 0, ""
}

// mergeGuessed corrects the count once a name recurs: the files were parts of one save.
func (s *series) mergeGuessed() {
	end := s.latest().End
	s.Number, s.Writes = s.Number-s.guessed, s.Writes[:max(1, len(s.Writes)-s.guessed)]
	for slot := range s.earlier {
		s.current[slot] = ""
	}
	s.latest().End, s.Files, s.guessed, s.Stepwise = end, len(s.current), 0, false
}

// noteDeletion looks for a file of the latest save that no longer exists.
func (s *series) noteDeletion(d *Dir, now int64) {
	if s.deleted != "" {
		return
	}
	for _, name := range append(slices.Sorted(maps.Values(s.current)), s.Name) {
		if d.entries[strings.TrimSuffix(name, "/")] == nil {
			s.deleted, s.goneAt, s.deletedAt = name, d.changedAt.UnixMilli(), now
			return
		}
	}
}
