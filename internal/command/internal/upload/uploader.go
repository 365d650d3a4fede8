package upload

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/project"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang"
)

const parallelUploads = 4

// Uploader sends the files and parts of projects that the cluster does not have yet.
type Uploader struct {
	client *client.Client
	// stored returns the IDs of the caller's uploads. It requests them only once.
	stored func() (map[string]bool, error)
}

// pendingUpload is a file or project part that a submission refers to.
type pendingUpload struct {
	id    string
	bytes int64
	send  func(context.Context) error
}

// NewUploader returns an Uploader for one submission.
func NewUploader(ctx context.Context, c *client.Client) *Uploader {
	return &Uploader{client: c, stored: sync.OnceValues(func() (map[string]bool, error) {
		list, err := c.Uploads(ctx)
		ids := make(map[string]bool)
		for _, upload := range list.Uploads {
			ids[upload.ID] = true
		}
		return ids, err
	})}
}

// Has reports whether the cluster has an upload. It returns false if the request fails, and sending then reports the
// error.
func (u *Uploader) Has(id string) bool {
	stored, _ := u.stored()
	return stored[id]
}

// AssumeStored reports that the cluster has every upload. A command that only checks a gang file uses it instead of
// Uploader.Has.
func AssumeStored(string) bool { return true }

// sendMissing sends the uploads that the cluster lacks, and returns their size in bytes. At most gang.MaxFileBytes are
// in flight, so that no request exceeds the agent's timeout because it shares a slow link.
func (u *Uploader) sendMissing(ctx context.Context, uploads []pendingUpload) (sent int64, _ error) {
	if len(uploads) == 0 {
		return 0, nil
	}
	stored, err := u.stored()
	if err != nil {
		return 0, fmt.Errorf("list the uploads: %w", err)
	}
	skip := maps.Clone(stored)
	inFlight := semaphore.NewWeighted(gang.MaxFileBytes)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelUploads)
	for _, upload := range uploads {
		if skip[upload.id] {
			continue
		}
		skip[upload.id] = true
		sent += upload.bytes
		group.Go(func() error {
			if err := inFlight.Acquire(ctx, upload.bytes); err != nil {
				return err
			}
			defer inFlight.Release(upload.bytes)
			return upload.send(ctx)
		})
	}
	return sent, group.Wait()
}

// SendFiles uploads the local files that the cluster lacks. files is keyed by upload ID.
func (u *Uploader) SendFiles(ctx context.Context, files map[string]localFile) error {
	var uploads []pendingUpload
	for _, id := range slices.Sorted(maps.Keys(files)) {
		send := func(ctx context.Context) error { return u.sendFile(ctx, id, files[id]) }
		uploads = append(uploads, pendingUpload{id: id, bytes: files[id].bytes, send: send})
	}
	_, err := u.sendMissing(ctx, uploads)
	return err
}

func (u *Uploader) sendFile(ctx context.Context, id string, file localFile) error {
	content, err := os.Open(file.path)
	if err != nil {
		return err
	}
	defer content.Close()
	info, err := content.Stat()
	if err != nil {
		return err
	}
	stored, err := u.client.UploadFrom(ctx, content, min(info.Size(), file.bytes))
	if err != nil {
		return fmt.Errorf("upload %s: %w", file.path, err)
	}
	if stored.ID != id {
		return fmt.Errorf("%s changed during the submission", file.path)
	}
	return nil
}

// SendProjects uploads and closes archives, and reports their size and what they leave out.
func (u *Uploader) SendProjects(ctx context.Context, report io.Writer, archives ...project.Archive) error {
	var uploads []pendingUpload
	var total int64
	for _, archive := range archives {
		defer archive.Close()
		for _, part := range archive.Parts {
			send := func(ctx context.Context) error {
				_, err := u.client.UploadFrom(ctx, part.Content, part.Bytes)
				return err
			}
			uploads = append(uploads, pendingUpload{id: part.ID, bytes: part.Bytes, send: send})
			total += part.Bytes
		}
	}
	sent, err := u.sendMissing(ctx, uploads)
	if err != nil {
		return fmt.Errorf("upload the project: %w", err)
	}
	if len(uploads) > 0 {
		fmt.Fprintf(report, "==> project uploaded (%s, %s new)\n", display.Bytes(total), display.Bytes(sent))
	}
	PrintNotes(report, archives...)
	return nil
}

// PrintNotes prints what the archives leave out, and what became of their links.
func PrintNotes(report io.Writer, archives ...project.Archive) {
	for _, archive := range archives {
		for _, note := range archive.Notes() {
			fmt.Fprintf(report, "    %s\n", display.Clean(note))
		}
	}
}

// ProjectCacheDir returns the directory for project.Options.CacheDir, or "" if the user has no home directory.
func ProjectCacheDir(t *terminal.Terminal) string {
	if cache := t.Getenv("XDG_CACHE_HOME"); filepath.IsAbs(cache) {
		return filepath.Join(cache, "gangd", "projects")
	}
	if home := t.Getenv("HOME"); filepath.IsAbs(home) {
		return filepath.Join(home, ".cache", "gangd", "projects")
	}
	return ""
}
