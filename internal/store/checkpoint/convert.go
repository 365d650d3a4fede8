package checkpoint

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// This file converts the directory checkpoints of releases 0.1 and 0.2 to trees. Both have
// their contents in the checkpoint's own folder, and no modes or times.
//
//   - In 0.1, a shard is one file, whose path is the shard's Name.
//   - In 0.2, a shard is a JSON array of regular files. One of them may be linksFile.

const (
	// linksFile holds symbolic links, as a JSON object of path to target.
	linksFile     = ".gangd-links.json"
	maxLinksBytes = 1 << 20
	maxPathBytes  = 4096
)

// convert returns the tree of a shard from release 0.1 or 0.2. setConvertedTimes adds the modification times afterwards.
func (m Manifest) convert(ctx context.Context, store *blob.Store, s Shard) (Tree, error) {
	var stored []File
	if !s.isIndex() {
		stored = []File{{Path: s.Name, Content: Content{SHA256: s.SHA256, Bytes: s.Bytes}}}
	} else if err := fetchList(ctx, store, s.object(), s.Rank, &stored); err != nil {
		return Tree{}, err
	}

	var t Tree
	var targets map[string]string
	for _, f := range stored {
		if f.Path != linksFile {
			t.Files = append(t.Files, File{Path: f.Path, Content: f.Content, Mode: 0o600, Seen: 1})
			continue
		}
		object := gang.Artifact{Key: f.key(m.Point()), SHA256: f.SHA256, Bytes: min(f.Bytes, maxLinksBytes)}
		if err := fetchList(ctx, store, object, s.Rank, &targets); err != nil {
			return Tree{}, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(targets)) {
		t.Files = append(t.Files, File{Path: name, Target: targets[name], Mode: fs.ModeSymlink | fs.ModePerm, Seen: 1})
	}

	for _, f := range t.Files {
		if len(f.Path) > maxPathBytes {
			return Tree{}, fmt.Errorf("%w: file list of rank %d has the invalid path %.200q", ErrUnusable, s.Rank, f.Path)
		}
	}
	return t, nil
}

// setConvertedTimes gives the converted files modification times just before the checkpoint's time. The times follow
// the order of the paths, so that all ranks agree on which file is the newest.
func (m Manifest) setConvertedTimes(trees []Tree) {
	var files []*File
	var paths []string
	for i, s := range m.Shards {
		if s.isTree() || s.isRunnerState() {
			continue
		}
		for j, f := range trees[i].Files {
			files = append(files, &trees[i].Files[j])
			paths = append(paths, f.Path)
		}
	}
	slices.SortFunc(paths, NaturalOrder)
	for _, f := range files {
		position, _ := slices.BinarySearchFunc(paths, f.Path, NaturalOrder)
		f.Modified = time.UnixMilli(m.At - int64(len(paths)-position)).UnixNano()
	}
}
