// Package validation distributes the decoding of finished videos over the cluster's nodes.
//
// A node only reads the blob store and reports what it found. The leader calls the classifier and stores the images,
// so nodes need no further credentials, and a job can be repeated or abandoned at any time.
package validation

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/video/media"
)

// Job is one video to decode. Jobs and results cross the link as CBOR, between different releases,
// so their fields, including those from package media, must keep their names.
type Job struct {
	BlobURL string
	File    gang.Artifact
	Options media.Options
}

// Result holds a decoder's findings. SHA256 identifies the file that it decoded.
type Result struct {
	SHA256 string
	// Unreadable says why the file is not a playable video. Report is then empty.
	Unreadable string
	Report     media.Report
}

// rejects reports whether the result makes the video fail.
func (r Result) rejects() bool { return r.Unreadable != "" || len(r.Report.Faults) > 0 }

// Inspector decodes a file, as media.Inspect does.
type Inspector func(context.Context, *os.File, media.Options) (media.Report, error)

// inspect decodes a copy that fetch has verified.
func (j Job) inspect(ctx context.Context, inspector Inspector, file *os.File) (Result, error) {
	report, err := inspector(ctx, file, j.Options)
	if errors.Is(err, media.ErrUnreadable) {
		return Result{SHA256: j.File.SHA256, Unreadable: strings.ToValidUTF8(err.Error(), "?")}, nil
	}
	return Result{SHA256: j.File.SHA256, Report: report}, err
}

// fetch copies the stored video to an unlinked file, which the runner cannot change, and verifies its hash.
func (j Job) fetch(ctx context.Context, store *blob.Store) (*os.File, error) {
	file, err := os.CreateTemp("", "gangd-video-*")
	if err != nil {
		return nil, err
	}
	// The decoder may be another user, and reopens the descriptor.
	err = errors.Join(os.Remove(file.Name()), file.Chmod(0o444), store.Fetch(ctx, j.File, file))
	if err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}
