package checkpoint

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	// indexExtension marks a shard that is a JSON list of files. Their contents are separate
	// objects in the same folder, so that a node can download a subset.
	indexExtension = ".files"
	// MaxFiles bounds the files of one rank in one checkpoint.
	MaxFiles      = 4096
	maxIndexBytes = 4 << 20
)

// ErrChanged is wrapped when a file is modified during its upload.
var ErrChanged = errors.New("file changed during upload")

var sha256Pattern = regexp.MustCompile(`^[0-9a-f]{64}$`)

// File is one file of a checkpoint.
type File struct {
	// Rank is the rank that saved it.
	Rank int `json:"-"`
	// Path is relative and slash-separated. It is empty for a shard of the runner protocol.
	Path   string `json:"path"`
	SHA256 string `json:"sha256"`
	Bytes  int64  `json:"bytes"`
}

func validPath(path string) bool {
	return fs.ValidPath(path) && path != "." && !strings.ContainsRune(path, 0)
}

// PutFiles stores regular files below dir as the shard of one rank, and returns once they are
// durable. An empty list records that the rank has no state of its own.
func PutFiles(ctx context.Context, to *blob.Store, p Point, rank int, dir *os.Root, paths []string) (Shard, error) {
	if len(paths) > MaxFiles {
		return Shard{}, fmt.Errorf("checkpoint has %d files; the limit is %d per rank", len(paths), MaxFiles)
	}
	files := make([]File, len(paths))
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(transfers)
	for i, path := range paths {
		group.Go(func() (err error) {
			if files[i], err = putFile(groupCtx, to, p, dir, path); err != nil {
				return fmt.Errorf("save %q: %w", path, err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return Shard{}, err
	}
	index := gang.Encode(files)
	if len(index) > maxIndexBytes {
		return Shard{}, fmt.Errorf("checkpoint file list exceeds %d bytes; use shorter paths", maxIndexBytes)
	}
	a, err := to.PutContent(ctx, p.folder(), bytes.NewReader(index), indexExtension, "application/json")
	if err != nil {
		return Shard{}, fmt.Errorf("save checkpoint file list: %w", err)
	}
	return Shard{Rank: rank, Key: a.Key, SHA256: a.SHA256, Bytes: a.Bytes}, nil
}

func putFile(ctx context.Context, to *blob.Store, p Point, dir *os.Root, path string) (File, error) {
	if !validPath(path) {
		return File{}, errors.New("path must be relative, clean and valid UTF-8")
	}
	f, err := dir.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not block
	if err != nil {
		return File{}, err
	}
	defer f.Close()
	before, err := f.Stat()
	if err != nil {
		return File{}, err
	}
	if !before.Mode().IsRegular() {
		return File{}, errors.New("not a regular file")
	}
	a, putErr := to.PutContent(ctx, p.folder(), f, extension, "application/octet-stream")
	after, err := f.Stat()
	if err == nil && (after.Size() != before.Size() || !after.ModTime().Equal(before.ModTime())) {
		return File{}, ErrChanged
	}
	return File{Path: path, SHA256: a.SHA256, Bytes: a.Bytes}, errors.Join(putErr, err)
}

// Files lists the files of all ranks, in the order of the shards. The error wraps ErrUnusable
// if a retry cannot help.
func (m Manifest) Files(ctx context.Context, from *blob.Store) ([]File, error) {
	lists := make([][]File, len(m.Shards))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(transfers)
	for i, s := range m.Shards {
		if !strings.HasSuffix(s.Key, indexExtension) {
			lists[i] = []File{{Rank: s.Rank, Path: s.Name, SHA256: s.SHA256, Bytes: s.Bytes}}
			continue
		}
		group.Go(func() (err error) {
			lists[i], err = readIndex(ctx, from, s)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return slices.Concat(lists...), nil
}

func readIndex(ctx context.Context, from *blob.Store, s Shard) ([]File, error) {
	if s.Bytes > maxIndexBytes {
		return nil, fmt.Errorf("%w: file list of rank %d exceeds %d bytes", ErrUnusable, s.Rank, maxIndexBytes)
	}
	var index bytes.Buffer
	if err := from.Fetch(ctx, gang.Artifact{Key: s.Key, SHA256: s.SHA256, Bytes: s.Bytes}, &index); err != nil {
		return nil, fetchError(s.Key, err)
	}
	var files []File
	if err := json.Unmarshal(index.Bytes(), &files); err != nil {
		return nil, fmt.Errorf("%w: file list of rank %d: %w", ErrUnusable, s.Rank, err)
	}
	for i, f := range files {
		if !validPath(f.Path) {
			return nil, fmt.Errorf("%w: file list of rank %d has the invalid path %q", ErrUnusable, s.Rank, f.Path)
		}
		files[i].Rank = s.Rank
	}
	return files, nil
}
