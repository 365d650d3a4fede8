package registry

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/credential"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/internal/store/runfiles"
)

var pieceBuffers = sync.Pool{New: func() any { return new([weights.PieceBytes]byte) }}

// pushFromRun does the work of a job, and sets its version and warnings.
func (c *contentStore) pushFromRun(ctx context.Context, job *runPushJob) error {
	reader := runfiles.Reader{Store: c.cfg.Blobs, SharedDir: c.cfg.SharedDir, OnRead: func(n int) { job.bytes.Add(int64(n)) }}
	selected, err := reader.Select(ctx, runfiles.Query{Gang: job.Gang, Path: job.Path, Partial: job.Partial, CheckpointErr: job.CheckpointErr, Skip: isMetadata})
	if err != nil {
		return runError(job, selected, err)
	}
	job.warnings = selected.Warnings
	run := runOf(job.RunPush, selected)
	if err := errors.Join(run.Check(), checkSelection(job.RunPush, selected)); err != nil {
		return err
	}
	pushed, found := c.findVersion(job.Name, func(v catalog.Version) bool { return v.Run == run })
	if found && !job.Repair && !run.Partial { // partial output can still grow
		job.version = pushed
		return nil
	}
	files, err := c.copyFiles(ctx, job, reader, selected.Files)
	if err != nil {
		return runError(job, selected, err)
	}
	select {
	case <-job.requested:
	case <-ctx.Done():
		return ctx.Err()
	}
	job.version, err = c.publish(ctx, job.Name, catalog.Version{Run: run}, files)
	if stored, found := c.findVersion(job.Name, func(v catalog.Version) bool { return v.Digest == job.version.Digest }); found {
		job.version = stored // an earlier push of the same files keeps its time and its run
	}
	return err
}

// isMetadata reports whether a path belongs to Git, Hugging Face or "gangd download". A push of a local directory
// skips the same paths.
func isMetadata(name string, isFolder bool) bool {
	base := path.Base(name)
	return strings.HasPrefix(base, ".gangd-") || strings.HasSuffix(base, ".gangd-partial") || isFolder && (base == ".git" || name == ".cache/huggingface")
}

func runOf(push catalog.RunPush, selected runfiles.Selection) catalog.Run {
	run := catalog.Run{Gang: push.Gang.ID, Tenant: push.Gang.Tenant}
	if selected.Path != "." {
		run.Path = selected.Path
	}
	if push.Source != nil {
		run.Commit = push.Source.Commit
		run.Modified = push.Source.Modified
	}
	if selected.Checkpoint != nil {
		run.Saved = selected.Checkpoint.At
		run.Partial = selected.OmitsLinks
	} else {
		run.Partial = push.Partial
	}
	return run
}

// checkSelection refuses files that cannot become a version, before any of them is copied.
func checkSelection(push catalog.RunPush, selected runfiles.Selection) error {
	if len(selected.Files) > weights.MaxFiles {
		return gang.RefuseField("path", "it has %d files, and a version can have %d", len(selected.Files), weights.MaxFiles)
	}
	isHubRepository := strings.HasPrefix(path.Base(push.Path), "models--")
	for _, f := range selected.Files {
		if err := weights.CheckPath(f.Path); err != nil {
			return gang.Refuse("cannot push %.200q: %v", f.Path, err)
		}
		if snapshot, found := strings.CutPrefix(f.Path, "snapshots/"); found && isHubRepository {
			commit, _, _ := strings.Cut(snapshot, "/")
			return gang.RefuseField("path", "it is a repository in a Hugging Face cache: give a snapshot, such as %s", path.Join(push.Path, "snapshots", commit))
		}
	}
	for _, included := range push.Include {
		if !slices.ContainsFunc(selected.Files, func(f runfiles.File) bool { return f.Path == included }) {
			return gang.RefuseField("include", "the model has no file %.200q; give its path within the model", included)
		}
	}
	return nil
}

// findVersion returns the first version of a name that matches.
func (c *contentStore) findVersion(name string, matches func(catalog.Version) bool) (catalog.Version, bool) {
	m, _ := c.table.get(name) // an unknown name has no versions
	i := slices.IndexFunc(m.Versions, matches)
	if i < 0 {
		return catalog.Version{}, false
	}
	return m.Versions[i], true
}

// runError turns an error from reading a gang's files into one of the registry's. Only an outage is worth a retry.
func runError(job *runPushJob, selected runfiles.Selection, err error) error {
	switch id := job.Gang.ID; {
	case errors.As(err, new(*gang.RefusedError)), errors.Is(err, gang.ErrNotNow), errors.Is(err, catalog.ErrStore):
		return err
	case errors.Is(err, blob.ErrNotFound) && selected.Checkpoint != nil && !selected.Checkpoint.Final:
		return gang.Refuse("%s has deleted its checkpoint during the push; repeat the push, and if that fails too, first run gangd pause", id)
	case errors.Is(err, blob.ErrNotFound), errors.Is(err, blob.ErrDamaged), errors.Is(err, dirtar.ErrInvalid):
		return gang.Refuse("the stored files of %s are missing or damaged: %v", id, err)
	}
	return storeError(err)
}

// runCopy stores the files of one job as pieces.
type runCopy struct {
	content *contentStore
	job     *runPushJob
	finder  *credential.Finder
	uploads *errgroup.Group
	// uploadCtx is canceled when an upload fails.
	uploadCtx context.Context

	mu          sync.Mutex
	files       []weights.File
	credentials []string
}

// copyFiles stores the pieces of the files, and returns their entries for a manifest.
func (c *contentStore) copyFiles(ctx context.Context, job *runPushJob, reader runfiles.Reader, files []runfiles.File) ([]weights.File, error) {
	var small, large []runfiles.File
	var total int64
	for _, f := range files {
		total += f.Content.Bytes
		if f.Content.Bytes <= credential.HeadBytes {
			small = append(small, f)
		} else {
			large = append(large, f)
		}
	}
	job.bytes.Store(0)
	job.totalBytes.Store(total)
	copier := &runCopy{content: c, job: job, finder: credential.NewFinder(nil, func(string) bool { return false })}
	for _, group := range [][]runfiles.File{small, large} { // credentials are small, so a refusal comes early
		if err := copier.copyAll(ctx, reader, group); err != nil {
			return nil, err
		}
	}
	return copier.files, nil
}

func (c *runCopy) copyAll(ctx context.Context, reader runfiles.Reader, files []runfiles.File) error {
	c.uploads, c.uploadCtx = errgroup.WithContext(ctx)
	c.uploads.SetLimit(parallelUploads)
	readErr := reader.Read(c.uploadCtx, files, c.copyFile)
	if err := c.uploads.Wait(); err != nil {
		return err
	}
	if readErr != nil || len(c.credentials) == 0 {
		return readErr
	}
	slices.Sort(c.credentials)
	return gang.Refuse("%s has credentials, which every gang that uses the model could read:\n  %s\n"+
		"Push a path without them. To push one anyway, pass -include FILE.", c.job.Gang.ID, strings.Join(c.credentials, "\n  "))
}

// copyFile reads a file, and starts the uploads of its pieces.
func (c *runCopy) copyFile(f runfiles.File, content io.Reader) error {
	size := f.Content.Bytes
	file := weights.File{Path: f.Path, Bytes: size, Pieces: make([]string, (size+weights.PieceBytes-1)/weights.PieceBytes)}
	for i := range file.Pieces {
		_, pieceSize := file.Piece(i)
		buffer := pieceBuffers.Get().(*[weights.PieceBytes]byte)
		data := buffer[:pieceSize]
		if _, err := io.ReadFull(content, data); err != nil {
			return err
		}
		if i == 0 && isLFSPointer(data) {
			return gang.Refuse(`%q is a Git LFS pointer: the gang must run "git lfs pull"`, f.Path)
		}
		if i == 0 && c.recordCredential(f.Path, data) {
			return nil
		}
		c.uploads.Go(func() (err error) {
			file.Pieces[i], err = c.storePiece(data)
			if err == nil { // a failed request may still be reading the buffer
				pieceBuffers.Put(buffer)
			}
			return err
		})
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.files = append(c.files, file)
	return nil
}

func isLFSPointer(data []byte) bool {
	return len(data) < 1024 && bytes.HasPrefix(data, []byte("version https://git-lfs.github.com/spec/"))
}

// recordCredential reports whether a file that starts with data is a credential that the push does not include.
func (c *runCopy) recordCredential(name string, data []byte) bool {
	found, isCredential := c.finder.Examine(name, name, data[:min(len(data), credential.HeadBytes)])
	if !isCredential || slices.Contains(c.job.Include, name) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.credentials = append(c.credentials, fmt.Sprintf("%s (%s)", name, found.Kind))
	return true
}

// storePiece stores a piece unless the registry has it, holds it for the job, and returns its hash.
func (c *runCopy) storePiece(data []byte) (sum string, err error) {
	blobs := c.content.cfg.Blobs
	c.content.holds.add(c.job, func() []string {
		if c.job.Repair {
			sum = weights.Sum(data)
			err = Pieces{blobs}.PutPiece(c.uploadCtx, sum, data)
		} else {
			stored, putErr := blobs.PutContent(c.uploadCtx, weights.PiecePrefix, bytes.NewReader(data), "", pieceType)
			sum = stored.SHA256
			err = storeError(putErr)
		}
		return []string{sum}
	})
	if errors.Is(err, blob.ErrDamaged) {
		return "", gang.Refuse("a piece in the registry is damaged: repeat the push with -repair")
	}
	return sum, err
}
