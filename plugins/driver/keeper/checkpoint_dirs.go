package keeper

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

const (
	envCheckpointDir = "GANGD_CHECKPOINT_DIR"
	// checkpointMount is where every rank sees the parent of its checkpoint directory. Programs
	// store this path in their checkpoints, so it must never change.
	checkpointMount = "/run/gangd-rank"
	tempDir         = "tmp"
	// scanShare limits scanning to this fraction of the time.
	scanShare = 10
)

// checkpointDirs are the checkpoint directories of one run with protocol "none".
type checkpointDirs struct {
	attempt runner.Attempt
	member  savedir.Member
	// unstable says why the directories' path differs between attempts, if it does.
	unstable string
	// fileChanges and logChanges count the scans that found a change.
	fileChanges, logChanges atomic.Int64

	// mu is held for a whole collection, and guards the rest.
	mu   sync.Mutex
	dirs []*savedir.Dir
	// lock is nil unless the directory is on a shared file system.
	lock *os.File
	// removalsStep is the last checkpoint whose removals were applied.
	removalsStep int
	// restUntil is when the next scan may begin.
	restUntil time.Time
}

func (r *ranks) member(run *linkpb.Run) savedir.Member {
	return savedir.Member{First: int(run.GetFirstRank()), Ranks: r.cfg.Ranks(), World: int(run.GetWorld()), Settings: machine.CheckpointSettings(r.cfg, run)}
}

// checkpointParent locates the parent of a rank's checkpoint directory, for openDir.
func (r *ranks) checkpointParent(run *linkpb.Run, rank int) (base, name string) {
	m := r.member(run)
	if m.Settings.SharedDir != "" {
		return m.Settings.SharedDir, filepath.Base(run.GetGang())
	}
	return r.cfg.TaskDir, filepath.Join(runCheckpointDir(run), savedir.ParentName(m.DirOf(rank)))
}

// openCheckpointDirs prepares the directories of a run, once its checkpoint is downloaded.
func (r *ranks) openCheckpointDirs(ctx context.Context, run *linkpb.Run, from fetched) (_ *checkpointDirs, err error) {
	c := &checkpointDirs{attempt: machine.AttemptOf(run), member: r.member(run)}
	r.checkpointDirs.Swap(nil).close()
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	if c.member.Settings.SharedDir != "" {
		from = fetched{}
		c.lock, err = r.lockSharedDir(ctx, run)
	} else if err = makeDir(r.cfg.TaskDir, runCheckpointDir(run), nil); err == nil {
		err = r.restoreDirs(c.member, r.cfg.TaskDir, runCheckpointDir(run), from.plan)
	}
	if err != nil {
		return nil, err
	}
	for _, rank := range c.member.Dirs() {
		parent, err := openDir(r.checkpointParent(run, rank))
		if err != nil {
			return nil, fmt.Errorf("open the checkpoint directory: %w", err)
		}
		dir, err := c.member.Track(rank, parent, from.plan, string(from.manifest.Gang) == run.GetGang())
		if err != nil {
			return nil, errors.Join(err, parent.Close())
		}
		c.dirs = append(c.dirs, dir)
	}
	r.checkpointDirs.Store(c)
	return c, nil
}

// restoreDirs completes a member's directories in base/name, and gives them to the task's user.
func (r *ranks) restoreDirs(m savedir.Member, base, name string, plan savedir.Plan) error {
	root, err := openDir(base, name)
	if err != nil {
		return err
	}
	defer root.Close()
	return m.Restore(root, plan, func(name string) error { return own(root, name, r.user) })
}

// exposeCheckpointDir prepares the start of a rank, and returns its variables.
func (r *ranks) exposeCheckpointDir(c *checkpointDirs, run *linkpb.Run, rank int) map[string]string {
	base, name := r.checkpointParent(run, rank)
	parent, unstable := checkpointMount, ""
	if !r.seesMounts() {
		unstable = "the template's launcher may not see gangd's mounts"
	} else if err := r.spawner.Mount(func() (*os.Root, error) { return openDir(base, name) }, checkpointMount); err != nil {
		unstable = fmt.Sprintf("the node cannot %v", err)
	}
	if unstable != "" {
		parent = filepath.Join(base, name)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if unstable != "" && c.member.Settings.SharedDir == "" {
		c.unstable = fmt.Sprintf("%s has another path in each attempt, because %s; a program that stores the path, "+
			"as Trainer does for its best model, will not find those files again", envCheckpointDir, unstable)
	}
	dir := c.dirs[slices.Index(c.member.Dirs(), c.member.DirOf(rank))]
	dir.Path = filepath.Join(parent, savedir.Base)
	env := map[string]string{envCheckpointDir: dir.Path}
	// Lightning moves each save here from TMPDIR. Across mounts, that would overwrite the last one during its upload.
	if s := c.settings(); s.Layout == gang.LayoutMerged && s.SharedDir == "" && unstable == "" && r.program().env["TMPDIR"] == "" {
		if dir.Parent.MkdirAll(tempDir, 0o700) == nil && own(dir.Parent, tempDir, r.user) == nil {
			env["TMPDIR"] = filepath.Join(parent, tempDir)
		}
	}
	return env
}

func (c *checkpointDirs) settings() taskconfig.Checkpoint { return c.member.Settings }

// scan reads all directories. The caller holds mu.
func (c *checkpointDirs) scan(now time.Time) error {
	defer func() { c.restUntil = now.Add(scanShare * time.Since(now)) }()
	for _, dir := range c.dirs {
		changes, err := dir.Scan(now)
		if err != nil {
			return fmt.Errorf("rank %d: %w", dir.Rank, err)
		}
		if changes.Files {
			c.fileChanges.Add(1)
		}
		if changes.Logs {
			c.logChanges.Add(1)
		}
	}
	return nil
}

// scanIfFree keeps the directories' state current between collections, which report any error.
func (c *checkpointDirs) scanIfFree(now time.Time) {
	if !c.mu.TryLock() {
		return
	}
	defer c.mu.Unlock()
	if !now.Before(c.restUntil) {
		_ = c.scan(now)
	}
}

// close may be called on nil.
func (c *checkpointDirs) close() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, dir := range c.dirs {
		dir.Parent.Close()
	}
	if c.lock != nil {
		c.lock.Close()
	}
	c.dirs, c.lock = nil, nil
}
