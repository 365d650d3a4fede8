package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/cenkalti/backoff/v5"
)

const (
	maxFileListBytes = 256 << 20
	// downloadSilence is how long a connection may bring no data before it is replaced.
	downloadSilence = 45 * time.Second
)

// FinalCheckpoint is what a program left in its checkpoint directory when it succeeded.
type FinalCheckpoint struct {
	Attempt       int   `json:"n" jsonschema:"Attempt that succeeded"`
	GPUs          int   `json:"gpus" jsonschema:"Size of the gang in that attempt"`
	At            int64 `json:"at" jsonschema:"When it was committed, in Unix milliseconds"`
	Bytes         int64 `json:"bytes,omitempty" jsonschema:"Total size of its files in bytes"`
	RetainedUntil int64 `json:"retained_until_ms,omitempty" jsonschema:"When it expires, in Unix milliseconds; absent if it is kept as long as the gang"`
	Shared        bool  `json:"shared,omitempty" jsonschema:"It is in the template's checkpoint_dir, and cannot be downloaded"`
}

// HasFinalCheckpoint reports whether the gang has succeeded, and CheckpointFiles lists what it left in its checkpoint directory.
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
	return fetch[CheckpointFiles](ctx, c, request{method: http.MethodGet, path: gangPath(id) + "/checkpoint", maxBytes: maxFileListBytes})
}

// DownloadCheckpointFile completes a local copy of a regular file: it reads what the copy already
// holds, appends the rest, and verifies the whole. It reconnects until Config.RetryTimeout has
// passed without progress. After ErrChecksum, discard the copy. If the gang has deleted the
// checkpoint since it was listed, the error has CodeNoArtifact.
func (c *Client) DownloadCheckpointFile(ctx context.Context, id string, f CheckpointFile, local io.ReadWriter) (err error) {
	req := request{method: http.MethodGet, path: withQuery(gangPath(id)+"/checkpoint/content", url.Values{"key": {f.Key}})}
	sum := sha256.New()
	req.offset, err = io.Copy(sum, local)
	for ended := false; err == nil && !ended && req.offset < f.Bytes; {
		ended, err = backoff.Retry(ctx, func() (bool, error) {
			n, err := c.copyRange(ctx, req, f.Bytes, io.MultiWriter(local, sum))
			req.offset += n
			_, permanent := errors.AsType[*backoff.PermanentError](err)
			if err != nil && !permanent && n > 0 {
				return false, nil // progress restarts the timeout
			}
			return true, err
		}, backoff.WithMaxElapsedTime(max(c.retryTimeout, 1))) // 0 would mean no limit
	}
	if got := hex.EncodeToString(sum.Sum(nil)); err == nil && got != f.SHA256 {
		err = fmt.Errorf("%w: got SHA-256 %s, expected %s", ErrChecksum, got, f.SHA256)
	}
	if err != nil {
		return fmt.Errorf("download %s: %w", f.Path, err)
	}
	return nil
}

// copyRange makes one request for the bytes from req.offset to end. It marks an error as
// permanent if a retry cannot help.
func (c *Client) copyRange(ctx context.Context, req request, end int64, w io.Writer) (int64, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	resp, err := c.send(ctx, req)
	if e, ok := errors.AsType[*Error](err); ok && e.RetryAfter == 0 {
		return 0, backoff.Permanent(err)
	} else if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	silence := time.AfterFunc(downloadSilence, func() { cancel(fmt.Errorf("no data received for %s", downloadSilence)) })
	defer silence.Stop()
	if resp.StatusCode != http.StatusPartialContent { // a proxy may ignore the range
		if _, err := io.CopyN(watchedWriter{io.Discard, silence}, resp.Body, req.offset); err != nil {
			return 0, err
		}
	}
	return io.Copy(watchedWriter{w, silence}, io.LimitReader(resp.Body, end-req.offset))
}

// watchedWriter restarts a timer after each write. Its errors are permanent.
type watchedWriter struct {
	to      io.Writer
	silence *time.Timer
}

func (w watchedWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.silence.Reset(downloadSilence)
	return n, backoff.Permanent(err)
}
