package savedir

import (
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// PlanFinal lists the directory of a program that has succeeded, and whose processes are gone. The
// directory is a result now, so the list waits for no marker, and omits no file for its name or age.
// hasFiles is false if it neither adds a file to a checkpoint, nor deletes another directory's.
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

// LatestContents returns what the latest snapshot has in the gang's pool, or else what was restored from there.
func (d *Dir) LatestContents() []checkpoint.Content {
	return slices.Collect(maps.Keys(d.latestContents))
}
