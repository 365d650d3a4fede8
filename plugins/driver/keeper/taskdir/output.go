package taskdir

import (
	"context"
	"errors"
	"io/fs"

	"github.com/gangd/gangd/internal/store/dirtar"
)

// OutputDir is a directory in which a run writes.
type OutputDir struct {
	// Name is relative to Base, which the ranks cannot replace.
	Base string  `json:"base"`
	Name string  `json:"name"`
	Kind DirKind `json:"kind,omitempty"`
	// Rank is the first rank that uses a checkpoint directory.
	Rank int `json:"rank,omitempty"`
	// The other fields correspond to those of dirtar.Source. Relative links are resolved against the first path.
	Paths    []string        `json:"paths"`
	Suffix   string          `json:"suffix"`
	Baseline dirtar.Baseline `json:"baseline,omitempty"`
}

// DirKind determines what happens to an OutputDir when its run ends.
type DirKind string

const (
	// KindRun is output, and is moved out of the lane as a whole.
	KindRun DirKind = ""
	// KindLane outlasts the run. Only its new entries are output, and are moved.
	KindLane DirKind = "lane"
	// KindCheckpoint is like KindRun, but its files are stored separately from the output.
	KindCheckpoint DirKind = "checkpoint"
	// KindScratch is not output. But if a symbolic link in the output points to one of its files or directories, that
	// is delivered.
	KindScratch DirKind = "scratch"
	// KindInput holds the run's inputs, or its tenant's cache. If a symbolic link in the output points to one of its
	// files, that file is delivered. Its directories are not.
	KindInput DirKind = "given"
)

// Delivered reports whether the program's files in the directory are kept.
func (d OutputDir) Delivered() bool { return d.Kind != KindScratch && d.Kind != KindInput }

// HoldsInstalls reports whether the files that a gang's setup writes to the directory are left out of the output.
// That is true unless the directory is only for results or checkpoints.
func (d OutputDir) HoldsInstalls() bool {
	return d.Delivered() && d.Kind != KindCheckpoint && d.Baseline != nil && !d.Baseline.KeepsCaches()
}

// ListOutput returns the merged listing of dirs. omit may be nil. The caller closes the listing.
func ListOutput(ctx context.Context, dirs []OutputDir, omit func(name string, entry fs.DirEntry) bool) *dirtar.Listing {
	l := new(dirtar.Listing)
	for _, d := range dirs {
		if root, err := Open(d.Base, d.Name); err == nil {
			l.Add(ctx, dirtar.Source{Root: root, Paths: d.Paths, Suffix: d.Suffix, Baseline: d.Baseline, Omit: omit})
		} else if !errors.Is(err, fs.ErrNotExist) {
			l.Skip(".", err)
		}
	}
	return l
}
