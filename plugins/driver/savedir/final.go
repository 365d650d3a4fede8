package savedir

import (
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// FinalSnapshot is like Snapshot for a program that has succeeded, and whose processes are gone. It must follow
// a Scan. The directory is a result now, so the snapshot waits for no marker, and has what keep = "newest" left out.
func (d *Dir) FinalSnapshot() (*Snapshot, error) {
	d.settings.KeepNewest = false
	for _, e := range d.entries {
		e.superseded = false
	}
	s, err := d.snapshot(0)
	if err != nil {
		return nil, err
	}
	s.folders = nil // in a shared directory, other members may still add files
	return s, nil
}

// LatestContents returns what the latest snapshot has in the gang's pool, or else what was restored from there.
func (d *Dir) LatestContents() []checkpoint.Content {
	return slices.Collect(maps.Keys(d.latestContents))
}

// Empty reports whether the snapshot neither adds a file to a checkpoint, nor deletes another directory's.
func (s *Snapshot) Empty() bool {
	if s.tree.External {
		return len(s.dir.entries) == 0
	}
	if s.dir.settings.Layout == gang.LayoutMerged && len(s.tree.Removed) > 0 {
		return false
	}
	return !slices.ContainsFunc(s.tree.Files, func(f checkpoint.File) bool { return !f.Mode.IsDir() })
}
