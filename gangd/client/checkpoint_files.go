package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

const maxFileListBytes = 256 << 20

// FinalCheckpoint is what a program left in its checkpoint directory when it succeeded.
type FinalCheckpoint struct {
	Attempt       int   `json:"n" jsonschema:"Attempt that succeeded"`
	GPUs          int   `json:"gpus" jsonschema:"Size of the gang in that attempt"`
	At            int64 `json:"at" jsonschema:"When it was committed, in Unix milliseconds"`
	Bytes         int64 `json:"bytes,omitempty" jsonschema:"Total size of its files in bytes"`
	RetainedUntil int64 `json:"retained_until_ms,omitempty" jsonschema:"When it expires, in Unix milliseconds; absent if it is kept as long as the gang"`
	Shared        bool  `json:"shared,omitempty" jsonschema:"It is in the template's checkpoint_dir, and cannot be downloaded"`
}

// HasFinalCheckpoint reports whether the gang has succeeded, and left files in its checkpoint directory that
// Client.CheckpointFiles can still list.
func (g Gang) HasFinalCheckpoint(now time.Time) bool {
	f := g.FinalCheckpoint
	return f != nil && !f.Shared && (f.RetainedUntil == 0 || now.UnixMilli() < f.RetainedUntil)
}

// CheckpointFiles is the content of one directory checkpoint.
type CheckpointFiles struct {
	Checkpoint SavedCheckpoint  `json:"checkpoint" jsonschema:"The checkpoint that is listed"`
	PerRank    bool             `json:"per_rank,omitempty" jsonschema:"Several ranks saved the same path, so the files of each rank are below rank-N"`
	Files      []CheckpointFile `json:"files,omitempty" jsonschema:"Entries, sorted by path. Parent directories may be omitted"`
}

// CheckpointFile is a file, directory or link of a checkpoint.
type CheckpointFile struct {
	Path     string `json:"path" jsonschema:"Relative path, separated by slashes"`
	Type     string `json:"type" jsonschema:"file, directory, symlink or hardlink"`
	Mode     uint32 `json:"mode" jsonschema:"Unix permission bits"`
	Modified int64  `json:"modified_ns" jsonschema:"Modification time in Unix nanoseconds"`
	Target   string `json:"target,omitempty" jsonschema:"For a symlink, its target, which may be outside the checkpoint. For a hardlink, the path of an earlier file"`
	Key      string `json:"key,omitempty" jsonschema:"Key with which to download a file"`
	SHA256   string `json:"sha256,omitempty" jsonschema:"SHA-256 digest of a file in hexadecimal"`
	Bytes    int64  `json:"bytes,omitempty" jsonschema:"Size of a file in bytes"`
}

// Values of CheckpointFile.Type.
const (
	FileRegular   = "file"
	FileDirectory = "directory"
	FileSymlink   = "symlink"
	FileHardLink  = "hardlink"
)

// CheckpointFiles lists a gang's newest directory checkpoint. If there is none to download,
// the error has CodeNoArtifact.
func (c *Client) CheckpointFiles(ctx context.Context, id string) (CheckpointFiles, error) {
	return fetchThroughOutage[CheckpointFiles](ctx, c, request{method: http.MethodGet, path: gangPath(id) + "/checkpoint", maxBytes: maxFileListBytes})
}

// DownloadCheckpointFile completes a local copy of a regular file: it reads what the copy already holds, appends the
// rest, and verifies the whole file. It resumes the download after an outage, within the limit that
// Config.RetryTimeout sets. After ErrChecksum, discard the copy. If the gang has deleted the checkpoint since it was
// listed, the error has CodeNoArtifact.
func (c *Client) DownloadCheckpointFile(ctx context.Context, id string, f CheckpointFile, local io.ReadWriter) error {
	path := withQuery(gangPath(id)+"/checkpoint/content", url.Values{"key": {f.Key}})
	t := c.newTransfer(path, f.Bytes, f.SHA256, local)
	err := t.skip(local)
	if err == nil {
		err = t.run(ctx)
	}
	if err != nil {
		return fmt.Errorf("download %s: %w", f.Path, err)
	}
	return nil
}
