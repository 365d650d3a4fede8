package taskdir

import (
	"context"
	"errors"
	"io/fs"

	"github.com/gangd/gangd/internal/store/dirtar"
)

// OutputDir is a directory whose files are part of a run's output.
type OutputDir struct {
	// Name is relative to Base, which the ranks cannot replace.
	Base string `json:"base"`
	Name string `json:"name"`
	// Resumable marks a checkpoint directory that the next attempt restores, so that it need not be kept before a restart.
	Resumable bool `json:"resumable,omitempty"`
	// The other fields are those of dirtar.Source.
	Paths    []string        `json:"paths"`
	Suffix   string          `json:"suffix"`
	Baseline dirtar.Baseline `json:"baseline,omitempty"`
}

// ListOutput merges output directories. The caller closes the listing.
func ListOutput(ctx context.Context, dirs []OutputDir) *dirtar.Listing {
	l := new(dirtar.Listing)
	for _, d := range dirs {
		if root, err := Open(d.Base, d.Name); err == nil {
			l.Add(ctx, dirtar.Source{Root: root, Paths: d.Paths, Suffix: d.Suffix, Baseline: d.Baseline})
		} else if !errors.Is(err, fs.ErrNotExist) {
			l.Skip(d.Name, err)
		}
	}
	return l
}
