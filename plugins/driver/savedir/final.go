package savedir

import (
	"cmp"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// PlanFinal lists the directory of a program that has succeeded, and whose processes are gone. The directory is then
// a result, so PlanFinal requires no marker, and omits no file because of its name or age. hasFiles is false if the
// directory neither adds a file to a checkpoint, nor deletes a file of another directory.
func (d *Dir) PlanFinal(now time.Time) (plan checkpoint.PlannedDir, hasFiles bool, err error) {
	d.final = true
	d.settings.KeepNewest = false
	if _, err := d.Scan(now); err != nil {
		return plan, false, err
	}
	for _, e := range d.entries {
		e.superseded = false
	}
	plan.Tree = d.Seal(0)
	if plan.Tree.External {
		return plan, len(d.entries) > 0, nil
	}
	plan.CopyOf = make(map[string]string)
	hasFiles = d.settings.Layout == gang.LayoutMerged && len(plan.Tree.Removed) > 0
	for i, f := range plan.Tree.Files {
		hasFiles = hasFiles || !f.Mode.IsDir()
		if digest := d.entries[f.Path].copyOf; digest != "" {
			plan.CopyOf[f.Path] = digest
		}
		if f.Mode.Type() != fs.ModeSymlink {
			continue
		}
		plan.Tree.Files[i].Target, _, err = d.linkTarget(f.Path)
		if err != nil {
			return plan, false, err
		}
	}
	return plan, hasFiles, nil
}

// LatestContents returns the contents that the latest snapshot has stored in the gang's pool. Before the first
// snapshot, it returns the contents that were restored from that pool.
func (d *Dir) LatestContents() []checkpoint.Content {
	return slices.Collect(maps.Keys(d.latestContents))
}

// KeepStored calls keep for the regular files whose SHA-256 is known, largest first, up to limit files. These are the
// files that were restored or uploaded, and have not changed since. The program's processes must be gone.
func (d *Dir) KeepStored(now time.Time, limit int, keep func(checkpoint.File, *os.File) error) error {
	if _, err := d.Scan(now); err != nil {
		return err
	}
	var files []checkpoint.File
	for name, e := range d.entries {
		f := checkpoint.File{Rank: d.Rank, Path: name, Modified: e.modified, Content: checkpoint.Content{SHA256: e.content.SHA256, Bytes: e.bytes}}
		if !e.savedHere() {
			f.SHA256 = e.copyOf
		}
		if f.SHA256 != "" && e.mode.IsRegular() {
			files = append(files, f)
		}
	}
	slices.SortFunc(files, func(a, b checkpoint.File) int { return cmp.Compare(b.Bytes, a.Bytes) })
	for _, f := range files[:min(len(files), limit)] {
		file := snapshotFile{version: d.entries[f.Path].version, name: f.Path}
		if err := file.use(d, func() error { return keep(f, file.open) }); err != nil {
			return err
		}
	}
	return nil
}
