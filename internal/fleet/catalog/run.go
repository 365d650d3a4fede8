package catalog

import "github.com/gangd/gangd/internal/gang"

// Run identifies the files of a gang from which a version was pushed. It outlives the gang.
type Run struct {
	Gang   gang.ID `json:"gang"`
	Tenant string  `json:"tenant"`
	// Path is empty for the whole output.
	Path string `json:"path,omitempty"`
	// Commit is empty if the gang's project was not in git. Modified is true if the project differed from the commit.
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"`
	// Saved is when the checkpoint with the files was saved, in Unix milliseconds. It is 0 for output.
	Saved int64 `json:"saved_ms,omitempty"`
	// Partial is true if output that may be incomplete was accepted.
	Partial bool `json:"partial,omitempty"`
}

// Check refuses a run that is too large for a model's record.
func (r Run) Check() error {
	if len(gang.Encode(r)) > maxSourceBytes {
		return gang.RefuseField("path", "is too long to be recorded with the version")
	}
	return nil
}

// RunPush is a request to make a version of a gang's files.
type RunPush struct {
	Name string
	Gang *gang.Record
	// Source is the git revision of the gang's project, or nil.
	Source *gang.Source
	// Path selects a directory or a file, as in the directory that "gangd run -o" writes.
	Path string
	// Partial accepts output that may be incomplete. Repair replaces the pieces that the registry already has.
	Partial, Repair bool
	// Include lists the files to push even if they are credentials.
	Include []string
	// CheckpointErr says why the gang's checkpoint cannot be read, or is nil.
	CheckpointErr error
}

// RunPushStatus is the progress or the result of a RunPush.
type RunPushStatus struct {
	// Version is nil until the push is complete.
	Version *Version
	// Waiting is the reason why the push has not started, if any.
	Waiting string
	// Bytes counts what has been read. TotalBytes is 0 while the files are being listed and compared.
	Bytes, TotalBytes int64
	Warnings          []string
}

// AwaitingUpload returns the status of a push whose files are not in the blob store yet.
func AwaitingUpload(id gang.ID) RunPushStatus {
	return RunPushStatus{Waiting: "the nodes of " + string(id) + " are uploading its files"}
}
