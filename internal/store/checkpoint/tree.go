package checkpoint

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	// indexExtension marks a shard that lists files in JSON.
	indexExtension = ".files"
	// treeName is the Name of an index shard that holds a Tree. convert.go describes the older formats.
	treeName = "tree"

	maxTreeBytes = 64 << 20
	// maxTreesBytes limits the memory that the trees of all ranks use on each node.
	maxTreesBytes = 512 << 20
)

var sha256Pattern = regexp.MustCompile(`^[0-9a-f]{64}$`)

// File is a regular file, directory or symbolic link of a checkpoint.
type File struct {
	// Rank is the rank that saved it.
	Rank int `json:"-"`
	// Path is relative and slash-separated. It is empty for a shard of the runner protocol.
	Path string `json:"path"`
	Content
	Mode fs.FileMode `json:"mode,omitempty"`
	// Modified is the modification time in Unix nanoseconds.
	Modified int64 `json:"modified,omitempty"`
	// Target is the target of a symbolic link.
	Target string `json:"target,omitempty"`
	// Inode is the same for the hard links to one file within a tree, and 0 for other files.
	Inode uint64 `json:"inode,omitempty"`
	// Seen is when the keeper found this version, in Unix nanoseconds. It orders the
	// changes of different nodes.
	Seen int64 `json:"seen,omitempty"`
	// Log is true if the file is appended to continuously, whatever its name.
	Log bool `json:"log,omitempty"`
	// Old is true if the file was written before the save that this checkpoint holds.
	Old bool `json:"old,omitempty"`
}

// Content locates the bytes of a regular file.
type Content struct {
	SHA256 string `json:"sha256,omitempty"`
	Bytes  int64  `json:"bytes,omitempty"`
	// Attempt is the attempt that uploaded it to the gang's Pool, or 0 if it is in the checkpoint's folder.
	Attempt int `json:"attempt,omitempty"`
}

// Tree is one rank's part of a directory checkpoint.
type Tree struct {
	Files []File `json:"files,omitempty"`
	// Touched are restored copies of other ranks' files that this rank has touched, or rewritten with the same content.
	Touched []File `json:"touched,omitempty"`
	// Superseded lists the folders that were omitted because of keep = "newest".
	Superseded []string `json:"superseded,omitempty"`
	// Merged is true if the ranks' trees are parts of one directory.
	Merged bool `json:"merged,omitempty"`
	// MaybeShard is true if the gang did not explicitly choose merging. Files of different members with the same path
	// may then be separate shards, rather than versions of one file.
	MaybeShard bool `json:"maybe_shard,omitempty"`
	// Removed holds the paths that this rank has deleted from the merged directory.
	Removed Removals `json:"removed,omitempty"`
	// External is true if the files are on a shared file system instead.
	External bool `json:"external,omitempty"`
	// PathName is the gang's name as it appears in the path of the checkpoint directory, on nodes where that path
	// includes one. A gang that resumes another gang inherits it.
	PathName string `json:"path_name,omitempty"`
	// Histories let the next attempt continue the numbering of saves. Ranks is how many ranks share the directory.
	Histories []History `json:"histories,omitempty"`
	Ranks     int       `json:"ranks,omitempty"`
}

// History is the stored part of a saves.Series.
type History struct {
	Name   string        `json:"name"`
	Number int           `json:"number"`
	Writes []saves.Write `json:"writes"`
	// Files is how many files that match Name are in the latest save.
	Files int `json:"files"`
	// Stepwise is true if a new number in the name means a new save.
	Stepwise bool `json:"stepwise,omitempty"`
}

func validPath(path string) bool {
	return fs.ValidPath(path) && path != "." && !strings.ContainsRune(path, 0)
}

// PutTree stores the shard of one rank. The contents of its files must be in the Pool.
func PutTree(ctx context.Context, store *blob.Store, p Point, rank int, t Tree) (Shard, error) {
	index := gang.Encode(t)
	if len(index) > maxTreeBytes {
		return Shard{}, fmt.Errorf("the list of checkpoint files exceeds %d MiB; delete old checkpoints", maxTreeBytes>>20)
	}
	a, err := store.Persistent().PutContent(ctx, p.folder(), bytes.NewReader(index), indexExtension, "application/json")
	if err != nil {
		return Shard{}, fmt.Errorf("save the list of checkpoint files: %w", err)
	}
	return Shard{Rank: rank, Key: a.Key, SHA256: a.SHA256, Bytes: a.Bytes, Name: treeName}, nil
}

func (s Shard) isIndex() bool { return strings.HasSuffix(s.Key, indexExtension) }
func (s Shard) isTree() bool  { return s.isIndex() && s.Name == treeName }

// isRunnerState reports whether a rank saved the shard through the runner protocol.
func (s Shard) isRunnerState() bool { return !s.isIndex() && s.Name == "" }

// Trees returns one tree per shard, in the same order, whichever release stored them. A shard of the runner protocol
// becomes a tree with one file that has no path. The error wraps ErrUnusable if a retry cannot help.
func (m Manifest) Trees(ctx context.Context, store *blob.Store) ([]Tree, error) {
	trees := make([]Tree, len(m.Shards))
	var total atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelTransfers)
	for i, s := range m.Shards {
		if s.isRunnerState() {
			trees[i].Files = []File{{Rank: s.Rank, Content: Content{SHA256: s.SHA256, Bytes: s.Bytes}}}
			continue
		}
		group.Go(func() (err error) {
			if s.isIndex() && (s.Bytes > maxTreeBytes || total.Add(s.Bytes) > maxTreesBytes) {
				return fmt.Errorf("%w: its lists of files exceed %d MiB; delete old checkpoints", ErrUnusable, maxTreesBytes>>20)
			}
			trees[i], err = m.readTree(ctx, store, s)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return trees, err
	}
	m.setConvertedTimes(trees)
	return trees, nil
}

// Files returns the files of all trees.
func Files(trees []Tree) (files []File) {
	for _, t := range trees {
		files = append(files, t.Files...)
	}
	return files
}

func (m Manifest) readTree(ctx context.Context, store *blob.Store, s Shard) (t Tree, err error) {
	if s.isTree() {
		err = fetchList(ctx, store, s.object(), s.Rank, &t)
	} else {
		t, err = m.convert(ctx, store, s)
	}
	if err != nil {
		return Tree{}, err
	}
	for i, f := range t.Files {
		if !validPath(f.Path) {
			return Tree{}, fmt.Errorf("%w: file list of rank %d has the invalid path %.200q", ErrUnusable, s.Rank, f.Path)
		}
		t.Files[i].Rank = s.Rank
	}
	return t, nil
}

func (s Shard) object() gang.Artifact {
	return gang.Artifact{Key: s.Key, SHA256: s.SHA256, Bytes: s.Bytes}
}

// fetchList decodes an object that lists files of a rank in JSON.
func fetchList(ctx context.Context, store *blob.Store, object gang.Artifact, rank int, into any) error {
	var text bytes.Buffer
	if err := store.Fetch(ctx, object, &text); err != nil {
		return fetchError(object.Key, err)
	}
	if err := json.Unmarshal(text.Bytes(), into); err != nil {
		return fmt.Errorf("%w: file list of rank %d: %w", ErrUnusable, rank, err)
	}
	return nil
}

// NaturalOrder compares by length first, so that step-9 sorts before step-10.
func NaturalOrder(a, b string) int {
	if len(a) != len(b) {
		return len(a) - len(b)
	}
	return strings.Compare(a, b)
}
