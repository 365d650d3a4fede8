package gang

import (
	"regexp"
	"strings"
	"time"
)

// FinalCheckpoint is what a program with protocol "none" left in its checkpoint directories when it succeeded.
// Like output, it stays in the blob store without keeping the gang in Consul.
type FinalCheckpoint struct {
	Attempt int `json:"n"`
	GPUs    int `json:"gpus"`
	// At is when it was committed, in Unix milliseconds.
	At int64 `json:"at"`
	// Until is when it expires, in Unix milliseconds, or 0 if it is kept as long as output.
	Until int64 `json:"retained_until_ms,omitempty"`
	// Bytes is the total size of its files.
	Bytes int64 `json:"bytes,omitempty"`
	// Shared means that the files are in the template's checkpoint_dir, and not in the blob store.
	Shared bool `json:"shared,omitempty"`
}

// Available reports whether there is a final checkpoint that has not expired. f may be nil.
func (f *FinalCheckpoint) Available(now time.Time) bool {
	return f != nil && (f.Until == 0 || Millis(now) < f.Until)
}

// Saved describes it like any other checkpoint, for a download or for a gang that resumes from it.
func (f *FinalCheckpoint) Saved() Saved {
	return Saved{Attempt: f.Attempt, Step: 1, At: f.At, GPUs: f.GPUs, Final: true}
}

// KeepsFinalCheckpoint reports whether the checkpoint directories of a program with protocol "none"
// are kept after a success. That needs no checkpoint block, because they may hold the only result.
func (s *Spec) KeepsFinalCheckpoint() bool {
	retain, limited := s.FinalCheckpointRetention()
	return s.Video == "" && (!limited || retain > 0)
}

// FinalCheckpointRetention returns the gang's retain. limited is false if it sets none.
func (s *Spec) FinalCheckpointRetention() (retain time.Duration, limited bool) {
	if s.Checkpoint == nil || s.Checkpoint.Retain == nil {
		return 0, false
	}
	return *s.Checkpoint.Retain, true
}

var finalContentRule = regexp.MustCompile(`^(files/[0-9]+|[0-9]+-999999999)/[0-9a-f]{64}\.state$`)

// IsFinalContentOf reports whether it is where the gang's final checkpoint can have the content of a file.
func (a *Artifact) IsFinalContentOf(id ID) bool {
	name, of := strings.CutPrefix(a.Key, "checkpoints/"+string(id)+"/")
	return of && finalContentRule.MatchString(name)
}
