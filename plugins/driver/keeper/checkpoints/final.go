package checkpoints

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// OutputDirs returns the checkpoint directories, the ranks' temporary directories beside them, and their parents, in
// which a program may create names such as $GANGD_CHECKPOINT_DIR.zip. The locations are valid after MoveDirsToTaskDir or
// Purge.
func (d *Dirs) OutputDirs() []taskdir.OutputDir {
	if d.member.Settings.SharedDir != "" {
		return nil // the files stay where they are
	}
	var dirs []taskdir.OutputDir
	for _, rank := range d.member.Dirs() {
		h := d.member.home(rank)
		inParent := func(name string, kind taskdir.DirKind) taskdir.OutputDir {
			inTask := filepath.Join(h.Run, h.Name, name)
			return taskdir.OutputDir{
				Base: h.Task, Name: inTask, Kind: kind, Rank: rank, Suffix: fmt.Sprintf(".rank-%d", rank),
				Paths: []string{filepath.Join(d.paths[rank], name), filepath.Join(h.Task, inTask)},
			}
		}
		saves := inParent(savedir.Base, taskdir.KindCheckpoint)
		saves.Baseline = dirtar.Baseline{}
		parent := inParent(".", taskdir.KindLane)
		parent.Baseline = dirtar.Baseline{}
		parent.Baseline.Exclude(savedir.Base, tempDir)
		dirs = append(dirs, saves, parent, inParent(tempDir, taskdir.KindScratch))
	}
	return dirs
}

// MoveDirsToTaskDir ends the tracking of the run's directories, and moves them back into the task directory. The ranks
// must have ended.
func (u *Uploader) MoveDirsToTaskDir() error {
	d := u.dirs.Load()
	if d == nil {
		return nil
	}
	d.stopWatching()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.releasePaths()
}

// PlanFinal lists the member's part of the final checkpoint. It must be called after MoveDirsToTaskDir, once the ranks
// have succeeded and their processes are gone. It returns nil if the directories are empty, and an error if they cannot
// be stored as a checkpoint.
func (u *Uploader) PlanFinal() (*checkpoint.PartPlan, error) {
	d := u.dirs.Load()
	if d == nil {
		return nil, nil
	}
	d.collectMu.Lock()
	defer d.collectMu.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()

	m := d.member
	plan := &checkpoint.PartPlan{First: m.First, Ranks: m.Ranks, World: m.World, Dirs: make(map[int]checkpoint.PlannedDir)}
	empty := true
	err := m.accessor.Do(func() error {
		for _, dir := range d.node.Dirs {
			planned, hasFiles, err := dir.PlanFinal(time.Now())
			if err != nil {
				return fmt.Errorf("rank %d: %w", dir.Rank, err)
			}
			planned.Tree.PathName = m.pathName
			plan.Dirs[dir.Rank] = planned
			plan.Latest = append(plan.Latest, dir.LatestContents()...)
			empty = empty && !hasFiles
		}
		return nil
	})
	if err != nil && m.Settings.SharedDir != "" { // the files stay where they are
		u.Log.Warn("failed to read the checkpoint_dir after a success", "error", err)
		return nil, nil
	}
	if err != nil || empty {
		return nil, err
	}
	return plan, nil
}
