package saves

import (
	"encoding/json"
	"slices"
	"time"
)

const (
	// MaxWrites limits the length of Series.Writes.
	MaxWrites = 16
	// MaxSeries limits the series in a Report. A member with more reports those that were written most recently.
	MaxSeries = 128
	// MaxKinds limits the length of Series.Kinds.
	MaxKinds = 16

	// EachRank is the placeholder for a rank's number in a marker's name. It means that every rank writes a marker.
	EachRank = "{rank}"
)

// Report is what one member knows of its program's saves. Times are in Unix milliseconds.
type Report struct {
	Series []Series      `json:"series,omitempty"`
	Settle time.Duration `json:"settle"`
	// Marker is the gang's marker setting. Unmarked is true if one of the member's directories has no marker, or may
	// have more workers than markers.
	Marker   string `json:"marker,omitempty"`
	Unmarked bool   `json:"unmarked,omitempty"`
	// Temporary names a temporary file that was written since the last checkpoint.
	Temporary string `json:"temporary,omitempty"`
	// Started is when the attempt began, and Changed when a file last changed.
	Started int64 `json:"started"`
	Changed int64 `json:"changed,omitempty"`
	// Signalled is when the program was sent the signal to make this save. Ended is when a rank exited after that signal.
	Signalled int64 `json:"signalled,omitempty"`
	Ended     int64 `json:"ended,omitempty"`
	// Answered is true if the program has written since the signal.
	Answered bool `json:"answered,omitempty"`
	// Declined is true if the program was signalled, but is no longer expected to save in response.
	Declined bool `json:"declined,omitempty"`
	// Finished is true if all ranks have exited in the way that a signal handler does after saving.
	Finished bool `json:"finished,omitempty"`
}

// Series is the history of a file and its successors, such as step-10/model and step-20/model. Files
// with the same history are reported as one. Writes is never empty.
type Series struct {
	// Rank and Name identify its newest file.
	Rank int    `json:"rank"`
	Name string `json:"name"`
	// Kinds are hashes of the file names with their numbers removed. The shards of different ranks therefore share a kind.
	Kinds []uint32 `json:"kinds,omitempty"`
	// Number counts the saves that have written the series. Writes has the most recent ones, oldest first.
	Number int     `json:"number"`
	Writes []Write `json:"writes"`
	Role   Role    `json:"role,omitempty"`
	// Step is the part of a marker's path that counts saves, if it has one. NewStep is true if no earlier save had it.
	Step    string `json:"step,omitempty"`
	NewStep bool   `json:"new_step,omitempty"`
	// Lacks describes the files that the previous write had and the latest write does not.
	Lacks string `json:"lacks,omitempty"`
	// Resized is true if the latest write has more files than the previous one.
	Resized bool `json:"resized,omitempty"`
	// Stalled is true if the latest write had an unusually long pause, which may have been between two saves.
	Stalled bool `json:"stalled,omitempty"`
	// Passed is true if the next save has written files that used to follow this file. The program has then skipped
	// this file, and has not merely paused before it.
	Passed bool `json:"passed,omitempty"`
	// Constant is true if the latest write left the content unchanged.
	Constant bool `json:"constant,omitempty"`
	// Lived is the period from the write of the file to its deletion. It is set only for the role Deleted.
	Lived Write `json:"lived,omitzero"`

	// member is the index of the member that reported the series. Judge sets it.
	member int
}

// Role says what a Series is evidence of.
type Role string

const (
	// File is part of the saved state.
	File Role = ""
	// Folder is a directory. It shows only that a save has begun.
	Folder Role = "folder"
	// Deleted is a file that no longer exists, but may be written again.
	Deleted Role = "deleted"
	// Marker is written last. It stands for all files of its directory.
	Marker Role = "marker"
)

// Write is the period in which one save wrote the files of a Series.
type Write struct {
	Begin int64 `json:"b"`
	End   int64 `json:"e"`
	// Asked is true if the attempt had received a checkpoint signal by then.
	Asked bool `json:"a,omitempty"`
}

// Decode parses a report. It returns nil if the text is not a valid input for Judge.
func Decode(text string) *Report {
	var r Report
	if json.Unmarshal([]byte(text), &r) != nil {
		return nil
	}
	invalid := func(s Series) bool { return len(s.Writes) == 0 || len(s.Writes) > MaxWrites || len(s.Kinds) > MaxKinds }
	if r.Settle <= 0 || len(r.Series) > MaxSeries || slices.ContainsFunc(r.Series, invalid) {
		return nil
	}
	return &r
}

// fromLatest returns the write that is n writes before the latest. fromLatest(0) is the latest.
func (s *Series) fromLatest(n int) Write { return s.Writes[len(s.Writes)-1-n] }

// previous returns the last write that ended before the latest began.
func (s *Series) previous() (Write, bool) {
	for _, w := range slices.Backward(s.Writes) {
		if w.End < s.fromLatest(0).Begin {
			return w, true
		}
	}
	return Write{}, false
}

// interval returns how long the program ran between the previous write and the latest, or 0 if there is no previous
// write. started is when the attempt began.
func (s *Series) interval(started int64) int64 {
	w, repeated := s.previous()
	latest := s.fromLatest(0).Begin
	switch {
	case !repeated:
		return 0
	case latest > started:
		return latest - max(w.End, started)
	default:
		return latest - w.End
	}
}

func (s *Series) exists() bool { return s.Role == File || s.Role == Marker }

// distance is the time between two writes, or 0 if they overlap.
func distance(a, b Write) int64 { return max(0, a.Begin-b.End, b.Begin-a.End) }
