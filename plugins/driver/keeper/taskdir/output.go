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
	// The other fields are those of dirtar.Source. The first path is the one against which relative links resolve.
	Paths    []string        `json:"paths"`
	Suffix   string          `json:"suffix"`
	Baseline dirtar.Baseline `json:"baseline,omitempty"`
}

// DirKind says what becomes of an OutputDir when its run ends.
type DirKind string

const (
	// OfRun is output, and is moved out of the lane as a whole.
	OfRun DirKind = ""
	// OfLane outlasts the run. Only its new entries are output, and are moved.
	OfLane DirKind = "lane"
	// OfCheckpoint is like OfRun, but its files are stored apart from the output.
	OfCheckpoint DirKind = "checkpoint"
	// Scratch is not output, but a link in the output delivers what it points to there.
	Scratch DirKind = "scratch"
	// Given holds what the run was given. A link in the output delivers a file from there, but no directory.
	Given DirKind = "given"
)

// Delivered reports whether the program's files in the directory are kept.
func (d OutputDir) Delivered() bool { return d.Kind != Scratch && d.Kind != Given }

// ListOutput merges directories. omit may be nil. The caller closes the listing.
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
