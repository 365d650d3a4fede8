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
	// linked is true if the paths are symbolic links. The ranks do not see those links, because a mount covers them.
	linked bool
	// claims holds the claims on the named paths.
	claims []*claim
	// fileChanges and logChanges count the scans that found a change.
	fileChanges, logChanges atomic.Int64

	// processes returns the PIDs of the lane.
	processes    func() []int
	stopWatching context.CancelFunc
	// collectMu is held for a whole collection.
	collectMu sync.Mutex
	// mu guards the fields below. A collection releases it while it waits or uploads.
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
	d := &Dirs{member: newMember(u.Lane, task, run), log: u.Log, paths: make(map[int]string), processes: u.Processes, stopWatching: stop}
	d.member.pathName = cmp.Or(from.pathName, run.GetGang())
	defer func() {
		if err != nil {
			d.close()
		}
	}()
	if err := d.member.setUpDirs(func() error { return d.open(ctx, from, u.Post) }); err != nil {
		return nil, err
	}
	d.node.Member = d.member.Member
	d.node.Started = time.Now()
	u.dirs.Store(d)
	go d.watch(watching)
	return d, nil
}

func (d *Dirs) open(ctx context.Context, from Restored, post func(machine.Event)) (err error) {
	run := d.member.run
	if d.member.Settings.SharedDir != "" {
		from = Restored{}
		d.lock, err = d.member.lockSharedDir(ctx, post)
	} else {
		err = d.member.task.Fill(taskdir.RunCheckpoints(run), func(root *os.Root) error { return d.member.restoreDirs(root, from.plan) })
	}
	if err != nil {
		return err
	}
	for _, rank := range d.member.Dirs() {
		d.paths[rank], err = d.place(ctx, rank, post)
		if err != nil {
			return fmt.Errorf("prepare the path of the checkpoint directory: %w", err)
		}
		parent, err := taskdir.Open(d.member.parent(rank))
		if err != nil {
			return fmt.Errorf("open the checkpoint directory: %w", err)
		}
		dir, err := d.member.Track(rank, parent.FS(), from.plan, string(from.manifest.Gang) == run.GetGang())
		if err != nil {
			return errors.Join(err, parent.Close())
		}
		// The owner check is off on a shared file system, which may report any owner. It is also unnecessary there,
		// because a rank cannot move the node's files into that file system.
		dir.Unprivileged = d.member.task.User != nil && d.member.lane.RanksKeepUser() && d.member.Settings.SharedDir == ""
		d.node.Dirs = append(d.node.Dirs, dir)
		dir.Parent = parent
	}
	return nil
}

// CloseDirs undoes a successful OpenDirs.
func (u *Uploader) CloseDirs() { u.dirs.Swap(nil).close() }

// Expose mounts the directory of the rank that starts next, and returns that rank's environment variables. If setTemp
// is true, they may include TMPDIR.
func (d *Dirs) Expose(spawner *process.Spawner, local int, setTemp bool) map[string]string {
	rank := d.member.First + local
	base, name := d.member.parent(rank)
	parent := d.paths[d.member.DirOf(rank)]
	if actual := filepath.Join(base, name); parent != actual {
		target := parent
		if d.linked {
			name = filepath.Dir(name)
			target = filepath.Dir(target)
		}
		open := func() (*os.Root, error) { return taskdir.Open(base, name) }
		if err := spawner.MountAs(d.member.accessor, open, target); err != nil {
			d.log.Warn("failed to mount the checkpoint directory", "error", err)
			parent = actual
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	dir := d.node.Dirs[slices.Index(d.member.Dirs(), d.member.DirOf(rank))]
	dir.Path = filepath.Join(parent, savedir.Base)
	env := map[string]string{EnvDir: dir.Path}
	// Lightning moves each save here from TMPDIR. Across mounts, the move would be a copy that overwrites the
	// previous save during its upload.
	if s := d.member.Settings; s.Layout == gang.LayoutMerged && s.SharedDir == "" && parent == checkpointMount && setTemp {
		if dir.Parent.MkdirAll(tempDir, 0o700) == nil && d.member.task.User.Chown(dir.Parent, tempDir) == nil {
			env["TMPDIR"] = filepath.Join(parent, tempDir)
		}
	}
	return env
}

// scan reads all directories. It returns a function that reports whether a file is open for writing. The caller holds mu.
func (d *Dirs) scan(now time.Time) (isOpen func(process.FileID) bool, err error) {
	defer func() { d.nextScanAt = now.Add(max(d.pace.next(time.Since(now)), d.scanInterval())) }()
	open := sync.OnceValue(func() map[process.FileID]bool { return process.OpenForWriting(d.processes()) })
	isOpen = func(f process.FileID) bool { return open()[f] }
	changes, err := d.node.Scan(now, isOpen)
	if changes.Files {
		d.fileChanges.Add(1)
	}
	if changes.Logs {
		d.logChanges.Add(1)
	}
	return isOpen, err
}

func (d *Dirs) scanInterval() time.Duration {
	return min(d.member.Settings.Settle/scansPerSettle, idleScanInterval)
}

// watch scans the directories throughout the attempt, so that saves are numbered even during uploads and without a
// leader. It ignores errors, because the next collection reports them.
func (d *Dirs) watch(ctx context.Context) {
	for retry.Sleep(ctx, d.scanInterval()) == nil {
		d.mu.Lock()
		if now := time.Now(); !now.Before(d.nextScanAt) {
			_ = d.member.accessor.Do(func() error {
				_, err := d.scan(now)
				return err
			})
		}
		d.mu.Unlock()
	}
}

// unlocked calls slow with mu released, so that the directories can be scanned during a slow part of a collection.
func (d *Dirs) unlocked(slow func()) {
	d.mu.Unlock()
	defer d.mu.Lock()
	slow()
}

func (d *Dirs) close() {
	d.stopWatching()
	d.collectMu.Lock()
	defer d.collectMu.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closeLocalSave()
	for _, dir := range d.node.Dirs {
		dir.Parent.Close()
	}
	if d.lock != nil {
		d.lock.Close()
	}
	if err := d.releasePaths(); err != nil {
		d.log.Warn("failed to release the path of a checkpoint directory", "error", err)
	}
	d.node.Dirs = nil
	d.lock = nil
}
