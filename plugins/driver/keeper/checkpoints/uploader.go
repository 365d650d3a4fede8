// Package checkpoints transfers a lane's checkpoints to and from the blob store: the shards of a runner, and the
// directories of a program with protocol "none". Package savedir tracks the state of the saves in those directories.
package checkpoints

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// commitTimeout limits the time to write a manifest and prune older checkpoints.
const commitTimeout = time.Minute

// Uploader performs the machine's checkpoint actions in the background, and posts their results as events.
type Uploader struct {
	Lane lane.Config
	Post func(machine.Event)
	Log  hclog.Logger
	// Processes lists every process of the lane.
	Processes func() []int

	uploads, commits transfers
	// commitMu serializes commits, so that a commit does not overlap the pruning that follows the previous one.
	commitMu sync.Mutex
	// dirs is nil unless a program with protocol "none" runs.
	dirs atomic.Pointer[Dirs]
	// release lets the latest collection upload. Only the keeper's loop uses the field.
	release chan machine.Release
	// resumed is nil unless the ranks are frozen. Only the keeper's loop uses the field.
	resumed chan struct{}
}

// Upload uploads a runner's shard. The file is removed once it is durable, or no longer needed.
func (u *Uploader) Upload(ctx context.Context, a machine.Upload) {
	u.uploads.start(ctx, func(ctx context.Context) {
		e := machine.Uploaded{Attempt: a.Shard.Attempt, Step: a.Shard.I, Local: a.Local}
		rank := int(a.Run.GetFirstRank()) + a.Local
		if shard, err := storeShard(ctx, a, rank, u.Lane.TaskDir); err != nil {
			e.Err = fmt.Errorf("rank %d's shard %s: %w", rank, a.Shard.Path, err)
		} else {
			e.Shard = shardOf(shard)
		}
		u.Post(e)
	})
}

// Commit publishes a manifest, and prunes older checkpoints.
func (u *Uploader) Commit(ctx context.Context, a machine.Commit) {
	u.commits.start(ctx, func(ctx context.Context) {
		u.Post(machine.Committed{Attempt: machine.AttemptOf(a.Run), Step: a.Order.GetStep(), Err: u.commit(ctx, a)})
	})
}

// CancelUploads cancels the uploads and, if a.Commits is set, the commits.
func (u *Uploader) CancelUploads(a machine.CancelUploads) {
	u.uploads.cancelAll()
	if a.Commits {
		u.commits.cancelAll()
	}
}

// Close cancels all transfers and waits for them.
func (u *Uploader) Close() {
	u.uploads.cancelAndWait()
	u.commits.cancelAndWait()
}

func pointOf(run *linkpb.Run, step int) checkpoint.Point {
	return checkpoint.Point{Gang: gang.ID(run.GetGang()), Attempt: int(run.GetAttempt()), Step: step}
}

func shardOf(s checkpoint.Shard) *linkpb.Shard {
	return &linkpb.Shard{Rank: uint32(s.Rank), Key: s.Key, Sha256: s.SHA256, Bytes: s.Bytes, Name: s.Name}
}

func storeShard(ctx context.Context, a machine.Upload, rank int, taskDir string) (s checkpoint.Shard, err error) {
	to, err := blob.Open(ctx, a.Run.GetBlobUrl())
	if err != nil {
		return s, err
	}
	defer to.Close()
	root, err := taskdir.Open(taskDir, taskdir.RunCheckpoints(a.Run))
	if err != nil {
		return s, err
	}
	defer root.Close()
	name, f, err := taskdir.OpenFile(root, filepath.Join(taskDir, taskdir.RunCheckpoints(a.Run)), a.Shard.Path)
	if err != nil {
		return s, fmt.Errorf("the path must be inside the run's checkpoint_dir: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close(), root.Remove(name)) }()
	s, err = checkpoint.Put(ctx, to, pointOf(a.Run, a.Shard.I), rank, f)
	if err == nil && (s.SHA256 != a.Shard.SHA256 || s.Bytes != a.Shard.Bytes) {
		err = fmt.Errorf("the runner reported %d bytes with sha256 %s, but the file has %d with %s", a.Shard.Bytes, a.Shard.SHA256, s.Bytes, s.SHA256)
	}
	return s, err
}

func (u *Uploader) commit(ctx context.Context, a machine.Commit) error {
	u.commitMu.Lock()
	defer u.commitMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	to, err := blob.Open(ctx, a.Run.GetBlobUrl())
	if err != nil {
		return err
	}
	defer to.Close()
	m, keep, err := a.Manifest()
	if err != nil {
		return err
	}
	if err := checkpoint.Commit(ctx, to, m); err != nil {
		return err
	}
	if err := checkpoint.Prune(ctx, to, m.Point(), keep...); err != nil {
		u.Log.Warn("failed to delete old checkpoints; retrying after the next commit", "gang", m.Gang, "error", err)
	}
	return nil
}

// transfers is a group of uploads that are cancelled together.
type transfers struct {
	mu         sync.Mutex
	ctx        context.Context // nil before the first transfer, and after cancelAll
	cancel     context.CancelFunc
	running    sync.WaitGroup
	movedBytes atomic.Int64 // bytes transferred, as a sign of progress
}

// start starts a transfer in the background.
func (t *transfers) start(ctx context.Context, transfer func(context.Context)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx == nil {
		t.ctx, t.cancel = context.WithCancel(blob.WithProgress(ctx, &t.movedBytes))
	}
	ctx = t.ctx
	t.running.Go(func() { transfer(ctx) })
}

func (t *transfers) cancelAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx != nil {
		t.cancel()
		t.ctx = nil
	}
}

// cancelAndWait cancels all transfers and waits for them. No transfer may start meanwhile.
func (t *transfers) cancelAndWait() {
	t.cancelAll()
	t.running.Wait()
}

// maxMeasuredEntries limits the cost of measuring a runner's checkpoint directory.
const maxMeasuredEntries = 20_000

// Progress holds activity counters. Only their changes are meaningful.
type Progress struct{ Moved, Files, Logs int64 }

// Progress returns the activity counters. It also returns the current run, if that has protocol "none".
func (u *Uploader) Progress() (Progress, *linkpb.Run) {
	moved := u.uploads.movedBytes.Load()
	dirs := u.dirs.Load()
	if dirs == nil {
		return Progress{Moved: moved, Files: LocalBytes(u.Lane.TaskDir)}, nil
	}

	return Progress{Moved: moved, Files: dirs.fileChanges.Load(), Logs: dirs.logChanges.Load()}, dirs.member.run
}

// LocalBytes sums the sizes of a task's checkpoint files, ignoring those that vanish.
func LocalBytes(taskDir string) (total int64) {
	entries := 0
	_ = filepath.WalkDir(filepath.Join(taskDir, taskdir.Checkpoints), func(_ string, entry fs.DirEntry, err error) error {
		entries++
		if entries > maxMeasuredEntries {
			return fs.SkipAll
		}
		if err != nil || !entry.Type().IsRegular() {
			return nil
		}
		if info, err := entry.Info(); err == nil {
			total += info.Size()
		}
		return nil
	})
	return total
}
