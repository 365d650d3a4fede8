package gang

import "fmt"

// OutputPart is one object of a gang's output: a tar archive, or a single file.
type OutputPart struct {
	Attempt int    `json:"attempt,omitempty"`
	Member  int    `json:"member"`
	Key     string `json:"key,omitempty"`
	SHA256  string `json:"sha256,omitempty"`
	Bytes   int64  `json:"bytes,omitempty"`
	// File is the path of a single file in the output. It is empty for an archive.
	File       string `json:"file,omitempty"`
	Executable bool   `json:"executable,omitempty"`
	// Checkpoint is true if the part comes from a checkpoint directory.
	Checkpoint bool `json:"checkpoint,omitempty"`
	// Folder is the subdirectory into which the part is unpacked, if any. Suffix is appended to a file's name if an
	// earlier part has a different file of that name. Both are computed for a listing, and are not stored.
	Folder string `json:"folder,omitempty"`
	Suffix string `json:"suffix,omitempty"`
}

// Artifact returns the object that holds the part.
func (p OutputPart) Artifact() Artifact {
	return Artifact{Key: p.Key, SHA256: p.SHA256, Bytes: p.Bytes}
}

// MemberSuffix returns the suffix for a member's file whose name an earlier member has already used.
func MemberSuffix(member int) string { return fmt.Sprintf(".member-%d", member) }
