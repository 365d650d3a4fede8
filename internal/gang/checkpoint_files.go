package gang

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
