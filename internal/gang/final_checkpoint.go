package gang

import (
	"regexp"
	"strings"
)

// FinalCheckpoint describes the files that a program with protocol "none" left in its checkpoint directories when it succeeded.
type FinalCheckpoint struct {
	Attempt int `json:"n"`
	GPUs    int `json:"gpus"`
	// At is when it was committed, in Unix milliseconds.
	At int64 `json:"at"`
	// Until is when it expires, in Unix milliseconds, or 0 if it is kept as long as the gang.
	Until int64 `json:"retained_until_ms,omitempty"`
	// Bytes is the total size of its files.
	Bytes int64 `json:"bytes,omitempty"`
	// Shared means that the files are in the template's checkpoint_dir, and not in the blob store.
	Shared bool `json:"shared,omitempty"`
}

// Saved converts the final checkpoint to an ordinary one, for a download or for a gang that resumes from it.
func (f *FinalCheckpoint) Saved() Saved {
	return Saved{Attempt: f.Attempt, Step: 1, At: f.At, GPUs: f.GPUs, Final: true}
}

var finalContentRule = regexp.MustCompile(`^(files/[0-9]+|[0-9]+-999999999)/[0-9a-f]{64}\.state$`)

// IsFinalContentOf reports whether the artifact's key is a valid location for a file of the gang's final checkpoint.
func (a *Artifact) IsFinalContentOf(id ID) bool {
	name, found := strings.CutPrefix(a.Key, "checkpoints/"+string(id)+"/")
	return found && finalContentRule.MatchString(name)
}
