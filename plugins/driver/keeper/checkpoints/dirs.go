package checkpoints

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
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

const (
	// EnvDir names a rank's checkpoint directory.
	EnvDir = "GANGD_CHECKPOINT_DIR"
	// checkpointMount is where every rank sees the parent of its checkpoint directory. Programs
	// store this path in their checkpoints, so it must never change.
	checkpointMount = "/run/gangd-rank"
	tempDir         = "tmp"
	// scanShare limits scanning to this fraction of the time.
	scanShare = 10
)

const movedWarning = EnvDir + " has another path than before the restart, so Lightning now saves last-v1.ckpt instead of last.ckpt, " +
	"and Trainer may not find its best model; to keep the path, run Nomad or gangd dev as root, and use a template without a launcher"

// Dirs are the checkpoint directories of one run with protocol "none".
type Dirs struct {
	member member
	// moved warns that the restored directories have another path than before, if they do.
	moved string
	// fileChanges and logChanges count the scans that found a change.
	fileChanges, logChanges atomic.Int64

	// processes lists those of the lane.
	processes    func() []int
	stopWatching context.CancelFunc
	// collecting is held for a whole collection.
	collecting sync.Mutex
	// mu guards the rest. A collection releases it while it waits or uploads.
	mu   sync.Mutex
	node savedir.Node
	// lock is nil unless the directory is on a shared file system.
	lock *os.File
	// removalsStep is the last checkpoint whose removals were applied.
	removalsStep int
	// restUntil is when the next scan may begin.
	restUntil time.Time
}

// parent locates the parent of a rank's checkpoint directory, for taskdir.Open.
func (m member) parent(rank int) (base, name string) {
	if m.Settings.SharedDir != "" {
		return m.Settings.SharedDir, filepath.Base(m.run.GetGang())
	}
	return m.task.Path, filepath.Join(taskdir.RunCheckpoints(m.run), savedir.ParentName(m.DirOf(rank)))
}

// OpenDirs prepares the directories of a run, once its checkpoint is downloaded.
func (u *Uploader) OpenDirs(ctx context.Context, task taskdir.Dir, run *linkpb.Run, from Restored) (_ *Dirs, err error) {
	watching, stop := context.WithCancel(context.WithoutCancel(ctx))
	c := &Dirs{member: newMember(u.Lane, task, run), processes: u.Processes, stopWatching: stop}
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	if err := c.member.setUpDirs(func() error { return c.open(ctx, from, u.Post) }); err != nil {
		return nil, err
	}
	c.node.Member, c.node.Started = c.member.Member, time.Now()
	u.dirs.Store(c)
	go c.watch(watching)
	return c, nil
}

func (c *Dirs) open(ctx context.Context, from Restored, post func(machine.Event)) (err error) {
	run := c.member.run
	if c.member.Settings.SharedDir != "" {
		from = Restored{}
		c.lock, err = c.member.lockSharedDir(ctx, post)
	} else {
		err = c.member.task.Fill(taskdir.RunCheckpoints(run), func(root *os.Root) error { return c.member.restoreDirs(root, from.plan) })
	}
	if err != nil {
		return err
	}
	for _, rank := range c.member.Dirs() {
		parent, err := taskdir.Open(c.member.parent(rank))
		if err != nil {
			return fmt.Errorf("open the checkpoint directory: %w", err)
		}
		dir, err := c.member.Track(rank, parent.FS(), from.plan, string(from.manifest.Gang) == run.GetGang())
		if err != nil {
			return errors.Join(err, parent.Close())
		}
		dir.Parent, c.node.Dirs = parent, append(c.node.Dirs, dir)
	}
	return nil
}

// CloseDirs undoes a successful OpenDirs.
func (u *Uploader) CloseDirs() { u.dirs.Swap(nil).close() }

// Expose mounts the directory of the rank that starts next, and returns its variables. With setTemp,
// those may include TMPDIR.
func (c *Dirs) Expose(spawner *process.Spawner, local int, setTemp bool) map[string]string {
	rank := c.member.First + local
	base, name := c.member.parent(rank)
	open := func() (*os.Root, error) { return taskdir.Open(base, name) }
	// Without the mount, as on a node without root, the directory has another path in each attempt.
	mounted := c.member.lane.SeesMounts() && spawner.MountAs(c.member.accessor, open, checkpointMount) == nil
	parent := filepath.Join(base, name)
	if mounted {
		parent = checkpointMount
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if resumed := c.member.run.GetResume() != ""; resumed && !mounted && c.member.Settings.SharedDir == "" {
		c.moved = movedWarning
	}
	dir := c.node.Dirs[slices.Index(c.member.Dirs(), c.member.DirOf(rank))]
	dir.Path = filepath.Join(parent, savedir.Base)
	env := map[string]string{EnvDir: dir.Path}
	// Lightning moves each save here from TMPDIR. Across mounts, that would overwrite the last one during its upload.
	if s := c.member.Settings; s.Layout == gang.LayoutMerged && s.SharedDir == "" && mounted && setTemp {
		if dir.Parent.MkdirAll(tempDir, 0o700) == nil && c.member.task.User.Chown(dir.Parent, tempDir) == nil {
			env["TMPDIR"] = filepath.Join(parent, tempDir)
		}
	}
	return env
}

// scan reads all directories, and returns a test for the files that are open for writing. The caller holds mu.
func (c *Dirs) scan(now time.Time) (isOpen func(process.FileID) bool, err error) {
	defer func() { c.restUntil = now.Add(max(scanShare*time.Since(now), c.scanInterval())) }()
	open := sync.OnceValue(func() map[process.FileID]bool { return process.OpenForWriting(c.processes()) })
	isOpen = func(f process.FileID) bool { return open()[f] }
	changes, err := c.node.Scan(now, isOpen)
	if changes.Files {
		c.fileChanges.Add(1)
	}
	if changes.Logs {
		c.logChanges.Add(1)
	}
	return isOpen, err
}

func (c *Dirs) scanInterval() time.Duration {
	return min(c.member.Settings.Settle/scansPerSettle, idleScanInterval)
}

// watch scans throughout the attempt, so that saves are numbered during uploads and without a leader.
// Collections report any error.
func (c *Dirs) watch(ctx context.Context) {
	for retry.Sleep(ctx, c.scanInterval()) == nil {
		c.mu.Lock()
		if now := time.Now(); !now.Before(c.restUntil) {
			_ = c.member.accessor.Do(func() error {
				_, err := c.scan(now)
				return err
			})
		}
		c.mu.Unlock()
	}
}

// unlocked lets the directories be scanned during a slow part of a collection.
func (c *Dirs) unlocked(slow func()) {
	c.mu.Unlock()
	defer c.mu.Lock()
	slow()
}

func (c *Dirs) close() {
	c.stopWatching()
	c.collecting.Lock()
	defer c.collecting.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, dir := range c.node.Dirs {
		dir.Parent.Close()
	}
	if c.lock != nil {
		c.lock.Close()
	}
	c.node.Dirs, c.lock = nil, nil
}
