package gang

import "errors"

// ErrNotDownloadable is wrapped if a checkpoint or one of its files cannot be downloaded, and a retry cannot help.
var ErrNotDownloadable = errors.New("cannot download the checkpoint")

// CheckpointFile is an entry of a checkpoint as its user downloads it. client.CheckpointFile describes the fields.
type CheckpointFile struct {
	Path     string
	Type     string
	Mode     uint32
	Modified int64
	Target   string
	Key      string
	SHA256   string
	Bytes    int64
}

// Values of CheckpointFile.Type.
const (
	FileRegular   = "file"
	FileDirectory = "directory"
	FileSymlink   = "symlink"
	FileHardLink  = "hardlink"
)
