package checkpoints

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/localsave"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// maxStoredFiles limits how many already uploaded files of a directory the node keeps for the next attempt. That also
// limits the time to hard-link them.
const maxStoredFiles = 4096

// canSaveLocally reports whether the checkpoint files are on the node's disk, as a local save requires.
func (m member) canSaveLocally() bool { return m.Settings.SharedDir == "" && m.lane.AllocDir != "" }

// saveLocally stores the snapshots as the run's local save, which moves to the spool when the run ends. The caller holds mu.
func (c *collection) saveLocally(ctx context.Context, snapshots map[int]*savedir.Snapshot) (err error) {
	m := c.member
	c.localSave, err = localsave.Create(m.lane.AllocDir.LocalSave())
	if err != nil {
		return fmt.Errorf("keep the save on the node: %w", err)
	}
	defer func() {
		if err != nil {
			c.discardLocalSave()
		}
	}()

	save := &localsave.Save{Point: pointOf(c.Run, c.Step), At: time.Now().UnixMilli(), Member: m.Member}
	save.Plan = checkpoint.PartPlan{First: m.First, Ranks: m.Ranks, World: m.World, Model: c.released.Model, Dirs: make(map[int]checkpoint.PlannedDir)}
	protect := func(f checkpoint.File, open *os.File) (checkpoint.Content, error) {
		return c.localSave.Protect(ctx, save.Point, f, open)
	}
	for rank, snapshot := range snapshots {
		planned, err := snapshot.Keep(protect)
		if err != nil {
			return fmt.Errorf("rank %d: %w", rank, err)
		}
		planned.Tree.PathName = m.pathName
		save.Plan.Dirs[rank] = planned
	}
	return c.localSave.Finish(save)
}

// discardLocalSave deletes the run's local save, if it has one. Such a save is left over when the stop that it was
// made for was cancelled. The caller holds mu.
func (d *Dirs) discardLocalSave() {
	if d.localSave == nil {
		return
	}
	d.closeLocalSave()
	if err := os.RemoveAll(d.member.lane.AllocDir.LocalSave()); err != nil {
		d.log.Warn("failed to delete an obsolete local save", "error", err)
	}
}

func (d *Dirs) closeLocalSave() {
	if d.localSave != nil {
		d.localSave.Close()
		d.localSave = nil
	}
}

// PrepareForResume prepares the files of a run that has not succeeded for spool.Keep: its local save, if any, and the
// files that are already in the blob store. The ranks must have ended.
func (u *Uploader) PrepareForResume() error {
	d := u.dirs.Load()
	if d == nil || !d.member.canSaveLocally() || !d.member.run.GetResumes() {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closeLocalSave()

	stored, err := localsave.Create(d.member.lane.AllocDir.StoredFiles())
	if errors.Is(err, os.ErrNotExist) {
		return nil // the run was never registered, or was handed over already
	}
	if err != nil {
		return err
	}
	defer stored.Close()
	for _, dir := range d.node.Dirs {
		if err := dir.KeepStored(time.Now(), maxStoredFiles, stored.Link); err != nil {
			return fmt.Errorf("rank %d: %w", dir.Rank, err)
		}
	}
	return stored.Finish(nil)
}
