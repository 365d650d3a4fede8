package msg

import (
	"errors"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Publish writes the manifest of a gang's result, unless the gang already has one.
type Publish struct {
	Run      Run
	Manifest Manifest
}

// Manifest describes the result of a finished gang in the blob store.
type Manifest struct {
	Gang      gang.ID        `json:"gang"`
	Attempt   int            `json:"attempt"`
	Fence     gang.Fence     `json:"fence"`
	Artifact  *gang.Artifact `json:"artifact,omitempty"`
	Thumbnail *gang.Artifact `json:"thumbnail,omitempty"`
	Outputs   []gang.Output  `json:"outputs,omitempty"`
	// MoreOutput is gang.Record.MoreOutput.
	MoreOutput bool `json:"more_output,omitempty"`
	// Uploading lists the members whose nodes upload their files. Their outputs are added before the manifest is written.
	Uploading []int `json:"-"`
	// Final is committed from the parts of FinalMembers before the manifest is written.
	Final        *gang.FinalCheckpoint `json:"final_checkpoint,omitempty"`
	FinalMembers []int                 `json:"-"`
}

// Published is the response to Publish, with the stored manifest. Err wraps ErrPublished on a conflict.
type Published struct {
	Run      Run
	Manifest Manifest
	Err      error
}

// FindSaved lists the checkpoints of a run, which its gang's record may lack.
type FindSaved struct{ Run Run }

// SavedFound is the response to FindSaved, with the latest checkpoints, newest first.
type SavedFound struct {
	Run   Run
	Saved []gang.Saved
	Err   error
}

// CommitLocal commits a local save if the parts of all members are stored, and then deletes older checkpoints except Keep.
type CommitLocal struct {
	Gang    gang.ID
	Saved   gang.Saved
	Members int
	Fence   gang.Fence
	Keep    []gang.Saved
}

// LocalCommitted is the response to CommitLocal. The checkpoint exists if Missing is empty and Err is nil.
type LocalCommitted struct {
	Gang    gang.ID
	Saved   gang.Saved
	Missing []int
	// Err wraps ErrSaveLost if a retry cannot help.
	Err error
}

// DropSaved deletes the checkpoints of a gang.
type DropSaved struct {
	Gang gang.ID
	// Keep is the gang's final checkpoint, or nil.
	Keep *gang.FinalCheckpoint
}

// SavedDropped is the response to DropSaved.
type SavedDropped struct {
	Gang gang.ID
	Err  error
}

// VerifySaved makes the leader read the checkpoint from which a run failed to resume.
type VerifySaved struct {
	Run   Run
	Saved gang.Saved
}

// SavedVerified is the response to VerifySaved. Err is nil if the checkpoint is intact.
type SavedVerified struct {
	Run Run
	Err error
}

// ArchiveGang writes an ended gang to the archive.
type ArchiveGang struct{ Gang ganginfo.Status }

// GangArchived is the response to ArchiveGang. The copy is durable if Err is nil.
type GangArchived struct {
	Gang gang.ID
	Err  error
}

// ArchiveRequest archives an ended gang early. The reply's error wraps gang.ErrNotNow until the gang has been deleted
// from Consul, so that the caller retries.
type ArchiveRequest struct {
	ID    gang.ID
	Reply int
}

// ErrPublished means that the manifest's key holds an object that is not a manifest of the gang.
var ErrPublished = errors.New("a conflicting manifest is already published")

// ErrResultMissing means that the leader's blob store lacks a file that a node has uploaded.
var ErrResultMissing = errors.New("the leader cannot see what the node stored")

// ErrNotUploaded means that a node has not finished the upload of a member's files.
var ErrNotUploaded = errors.New("its files are not in the blob store")

// ErrUploadDamaged means that a node has lost some of a member's files before their upload.
var ErrUploadDamaged = errors.New("its node restarted before the files were on its disk")

// ErrSaveLost means that a local save will never become a checkpoint.
var ErrSaveLost = errors.New("its upload has failed")

// ErrCheckpointDamaged is wrapped if the leader finds a checkpoint missing or corrupt.
var ErrCheckpointDamaged = errors.New("the leader confirmed the damage")

func (SavedVerified) input()  {}
func (ArchiveRequest) input() {}
func (Published) input()      {}
func (SavedFound) input()     {}
func (SavedDropped) input()   {}
func (GangArchived) input()   {}
func (Publish) action()       {}
func (FindSaved) action()     {}
func (DropSaved) action()     {}
func (ArchiveGang) action()   {}
func (VerifySaved) action()   {}
func (CommitLocal) action()   {}
func (LocalCommitted) input() {}
