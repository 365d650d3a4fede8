package checkpoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/localsave"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

const (
	// EnvDir is the environment variable with the path of a rank's checkpoint directory.
	EnvDir  = "GANGD_CHECKPOINT_DIR"
	tempDir = "tmp"
)

// Dirs holds the checkpoint directories of one run with protocol "none".
type Dirs struct {
	member member
	log    hclog.Logger
	// paths maps each directory's first rank to the path at which the ranks see the directory's parent.
	paths map[int]string
	// linked is true if the paths are links, which the ranks' mounts cover.
	linked bool
	// claims holds the claims on the named paths.
	claims []*claim
	// fileChanges and logChanges count the scans that found a change.
	fileChanges, logChanges atomic.Int64

	// processes returns the PIDs of the lane.
	processes    func() []int
	stopWatching context.CancelFunc
	// collecting is held for a whole collection.
	collecting sync.Mutex
	// mu guards the rest. A collection releases it while it waits or uploads.
	mu   sync.Mutex
	node savedir.Node
	// lock is nil unless the directory is on a shared file system.
	lock *os.File
	// localSave is nil unless the latest collection has left its save on the node.
	localSave *localsave.Writer
	// removalsStep is the last checkpoint whose removals were applied.
	removalsStep int
	// nextScanAt is the earliest time at which the next scan may start.
	nextScanAt time.Time
	pace       scanPace
}

// OpenDirs prepares the directories of a run, once its checkpoint is downloaded.
func (u *Uploader) OpenDirs(ctx context.Context, task taskdir.Dir, run *linkpb.Run, from Restored) (_ *Dirs, err error) {
	watching, stop := context.WithCancel(context.WithoutCancel(ctx))
	c := &Dirs{member: newMember(u.Lane, task, run), log: u.Log, paths: make(map[int]string), processes: u.Processes, stopWatching: stop}
	c.member.pathName = cmp.Or(from.pathName, run.GetGang())
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	if err := c.member.setUpDirs(func() error { return c.open(ctx, from, u.Post) }); err != nil {
		return nil, err
	}
	c.node.Member = c.member.Member
	c.node.Started = time.Now()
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
		c.paths[rank], err = c.place(ctx, rank, post)
		if err != nil {
			return fmt.Errorf("prepare the path of the checkpoint directory: %w", err)
		}
		parent, err := taskdir.Open(c.member.parent(rank))
		if err != nil {
			return fmt.Errorf("open the checkpoint directory: %w", err)
		}
		dir, err := c.member.Track(rank, parent.FS(), from.plan, string(from.manifest.Gang) == run.GetGang())
		if err != nil {
			return errors.Join(err, parent.Close())
		}
		// A shared file system may report any owner, and a rank cannot move the node's files into it.
		dir.Unprivileged = c.member.task.User != nil && c.member.lane.RanksKeepUser() && c.member.Settings.SharedDir == ""
		c.node.Dirs = append(c.node.Dirs, dir)
		dir.Parent = parent
	}
	return nil
}

// CloseDirs undoes a successful OpenDirs.
func (u *Uploader) CloseDirs() { u.dirs.Swap(nil).close() }

// Expose mounts the directory of the rank that starts next, and returns that rank's environment variables. If setTemp
// is true, they may include TMPDIR.
func (c *Dirs) Expose(spawner *process.Spawner, local int, setTemp bool) map[string]string {
	rank := c.member.First + local
	base, name := c.member.parent(rank)
	parent := c.paths[c.member.DirOf(rank)]
	if actual := filepath.Join(base, name); parent != actual {
		target := parent
		if c.linked {
			name = filepath.Dir(name)
			target = filepath.Dir(target)
		}
		open := func() (*os.Root, error) { return taskdir.Open(base, name) }
		if err := spawner.MountAs(c.member.accessor, open, target); err != nil {
			c.log.Warn("failed to mount the checkpoint directory", "error", err)
			parent = actual
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	dir := c.node.Dirs[slices.Index(c.member.Dirs(), c.member.DirOf(rank))]
	dir.Path = filepath.Join(parent, savedir.Base)
	env := map[string]string{EnvDir: dir.Path}
	// Lightning moves each save here from TMPDIR. Across mounts, the move would be a copy that overwrites the
	// previous save during its upload.
	if s := c.member.Settings; s.Layout == gang.LayoutMerged && s.SharedDir == "" && parent == checkpointMount && setTemp {
		if dir.Parent.MkdirAll(tempDir, 0o700) == nil && c.member.task.User.Chown(dir.Parent, tempDir) == nil {
			env["TMPDIR"] = filepath.Join(parent, tempDir)
		}
	}
	return env
}

// scan reads all directories. It returns a function that reports whether a file is open for writing. The caller holds mu.
func (c *Dirs) scan(now time.Time) (isOpen func(process.FileID) bool, err error) {
	defer func() { c.nextScanAt = now.Add(max(c.pace.next(time.Since(now)), c.scanInterval())) }()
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

// watch scans throughout the attempt, so that saves are numbered even during uploads and without a leader. It leaves
// the reporting of errors to collections.
func (c *Dirs) watch(ctx context.Context) {
	for retry.Sleep(ctx, c.scanInterval()) == nil {
		c.mu.Lock()
		if now := time.Now(); !now.Before(c.nextScanAt) {
			_ = c.member.accessor.Do(func() error {
				_, err := c.scan(now)
				return err
			})
		}
		c.mu.Unlock()
	}
}

// unlocked calls slow with mu released, so that the directories can be scanned during a slow part of a collection.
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
	c.closeLocalSave()
	for _, dir := range c.node.Dirs {
		dir.Parent.Close()
	}
	if c.lock != nil {
		c.lock.Close()
	}
	if err := c.releasePaths(); err != nil {
		c.log.Warn("failed to release the path of a checkpoint directory", "error", err)
	}
	c.node.Dirs = nil
	c.lock = nil
}
