package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// A member that succeeds stores its part of the final checkpoint without knowing whether its peers succeed. If the
// attempt does not succeed, that part is never committed, but it is kept as part of the member's output.

// UncommittedFinalParts returns the files in a gang's uncommitted final parts. A link to a file is returned as a copy
// of the file.
func UncommittedFinalParts(ctx context.Context, store *blob.Store, id gang.ID) ([]gang.OutputPart, error) {
	l, err := list(ctx, store, id)
	if err != nil {
		return nil, err
	}
	return l.uncommittedFinalParts(ctx, store)
}

func (l listing) isUncommittedFinal(p Point) bool {
	return p.Step == finalStep && !slices.Contains(l.committed, p)
}

func (l listing) uncommittedFinalParts(ctx context.Context, store *blob.Store) ([]gang.OutputPart, error) {
	var parts []gang.OutputPart
	for _, p := range slices.SortedFunc(maps.Keys(l.shards), comparePoints) {
		if !l.isUncommittedFinal(p) {
			continue
		}
		for _, key := range l.shards[p] {
			var member int
			if _, err := fmt.Sscanf(path.Base(key), partName, &member); err != nil {
				continue
			}
			files, err := readFinalPart(ctx, store, p, member)
			if errors.Is(err, ErrUnusable) || errors.Is(err, blob.ErrDamaged) {
				continue // a retry cannot help, and the gang's other files must stay accessible
			} else if err != nil {
				return nil, err
			}
			parts = append(parts, files...)
		}
	}
	return parts, nil
}

func readFinalPart(ctx context.Context, store *blob.Store, p Point, member int) ([]gang.OutputPart, error) {
	part, err := joinParts(ctx, store, p, []int{member})
	if err != nil {
		return nil, err
	}
	m := Manifest{Gang: p.Gang, Saved: gang.Saved{Attempt: p.Attempt, Step: p.Step}, Shards: part.Shards}
	if err := m.check(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnusable, err)
	}
	trees, err := m.Trees(ctx, store)
	if err != nil {
		return nil, err
	}
	var parts []gang.OutputPart
	for _, tree := range trees {
		files := make(filesByPath)
		for _, f := range tree.Files {
			files[f.Path] = f
		}
		for _, entry := range tree.Files {
			if f, isFile := files.resolve(entry.Path); isFile {
				parts = append(parts, gang.OutputPart{
					Attempt: p.Attempt, Member: member, Checkpoint: true,
					Key: f.key(p), SHA256: f.SHA256, Bytes: f.Bytes, File: entry.Path, Executable: f.Mode&0o100 != 0,
				})
			}
		}
	}
	return parts, nil
}

// maxLinkHops is Linux's limit on the links in one path.
const maxLinkHops = 40

// filesByPath holds the entries of one tree.
type filesByPath map[string]File

// resolve follows relative links, and reports whether a name leads to a regular file of the tree.
func (files filesByPath) resolve(name string) (File, bool) {
	for range maxLinkHops {
		f, exists := files[name]
		if f.Mode.Type() != fs.ModeSymlink || path.IsAbs(f.Target) {
			return f, exists && f.Mode.IsRegular()
		}
		name = path.Join(path.Dir(name), f.Target)
	}
	return File{}, false
}

// NewestFiles returns the files of a gang's newest committed checkpoint, or nil if that checkpoint is unusable. It
// omits the versions that a merged directory hides, because a restore may drop them.
func NewestFiles(ctx context.Context, store *blob.Store, id gang.ID) ([]File, error) {
	l, err := list(ctx, store, id)
	if err != nil || len(l.committed) == 0 {
		return nil, err
	}
	var trees []Tree
	m, err := Load(ctx, store, slices.MaxFunc(l.committed, comparePoints).Key())
	if err == nil {
		trees, err = m.pooledTrees(ctx, store)
	}
	if errors.Is(err, ErrUnusable) {
		return nil, nil
	}
	if err == nil && IsMerged(trees) {
		return slices.Collect(maps.Values(Merge(trees, Files(trees)))), nil
	}
	return Files(trees), err
}
