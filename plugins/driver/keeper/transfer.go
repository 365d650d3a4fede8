package keeper

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

// commitTimeout bounds writing a manifest and pruning older checkpoints.
const commitTimeout = time.Minute

// resumeDir has the checkpoints that runs go on from, below the task's directory.
// Runners only read there.
const resumeDir = "local/resume"

// transfers are those of one kind that are under way to the blob store.
type transfers struct {
	mu      sync.Mutex
	ctx     context.Context // of those that were not given up; nil before the first
	cancel  context.CancelFunc
	running sync.WaitGroup
	moved   atomic.Int64 // bytes, as a sign of progress
}

// begin has a transfer done beside its caller. Its context ends when it is given up.
func (t *transfers) begin(ctx context.Context, transfer func(context.Context)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx == nil {
		t.ctx, t.cancel = context.WithCancel(blob.WithProgress(ctx, &t.moved))
	}
	ctx = t.ctx
	t.running.Go(func() { transfer(ctx) })
}

func (t *transfers) giveUp() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx != nil {
		t.cancel()
		t.ctx = nil
	}
}

// end gives up all, and returns when none is under way. None may begin meanwhile.
func (t *transfers) end() {
	t.giveUp()
	t.running.Wait()
}

// upload answers the action upload. The rank's file is removed once it is durable
// elsewhere, or of no use.
func (r *ranks) upload(ctx context.Context, a machine.Upload) machine.Uploaded {
	e := machine.Uploaded{Attempt: a.Shard.Attempt, Step: a.Shard.I, Local: a.Local}
	rank := int(a.Run.GetFirstRank()) + a.Local
	shard, err := storeShard(ctx, a, rank, r.cfg.TaskDir)
	if err != nil {
		e.Err = fmt.Errorf("rank %d's shard %s: %w", rank, a.Shard.Path, err)
		return e
	}
	e.Shard = shardOf(shard)
	return e
}

// shardOf is a shard as gangd is told of it.
func shardOf(s checkpoint.Shard) *linkpb.Shard {
	return &linkpb.Shard{Rank: uint32(s.Rank), Key: s.Key, Sha256: s.SHA256, Bytes: s.Bytes, Name: s.Name}
}

func storeShard(ctx context.Context, a machine.Upload, rank int, taskDir string) (s checkpoint.Shard, err error) {
	to, err := blob.Open(ctx, a.Run.GetBlobUrl())
	if err != nil {
		return s, err
	}
	defer to.Close()
	root, err := openDir(taskDir, runCheckpointDir(a.Run))
	if err != nil {
		return s, err
	}
	defer root.Close()
	name, f, err := openBelow(root, filepath.Join(taskDir, runCheckpointDir(a.Run)), a.Shard.Path)
	if err != nil {
		return s, fmt.Errorf("the path must be inside the run's checkpoint_dir: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close(), root.Remove(name)) }()
	at := checkpoint.Point{Gang: gang.ID(a.Run.GetGang()), Attempt: int(a.Run.GetAttempt()), Step: a.Shard.I}
	s, err = checkpoint.Put(ctx, to, at, rank, f)
	if err == nil && (s.SHA256 != a.Shard.SHA256 || s.Bytes != a.Shard.Bytes) {
		err = fmt.Errorf("the runner reported %d bytes with sha256 %s, but the file has %d with %s", a.Shard.Bytes, a.Shard.SHA256, s.Bytes, s.SHA256)
	}
	return s, err
}

// commit answers the action commit.
func (r *ranks) commit(ctx context.Context, a machine.Commit) error {
	r.committing.Lock()
	defer r.committing.Unlock()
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
		r.log.Warn("failed to delete old checkpoints; retrying after the next commit", "gang", m.Gang, "error", err)
	}
	return nil
}

func own(in *os.Root, name string, user *process.Credential) error {
	if user == nil {
		return nil
	}
	return in.Lchown(name, user.UID, user.GID)
}

// clear removes what a run left in the task's directory.
func (r *ranks) clear(run *linkpb.Run) {
	if dirs := r.checkpointDirs.Load(); dirs != nil && dirs.attempt == machine.AttemptOf(run) && r.checkpointDirs.CompareAndSwap(dirs, nil) {
		dirs.close()
	}
	for _, dir := range []string{runOutputDir(run), runCheckpointDir(run), filepath.Join(resumeDir, runName(run)), runInputDir(run)} {
		r.removeDir(dir)
	}
}

// removeDir deletes a directory below the task's.
func (r *ranks) removeDir(dir string) {
	if err := allocdir.RemoveAll(r.cfg.TaskDir, dir); err != nil {
		r.log.Warn("failed to delete a run's files from the task directory", "dir", dir, "error", err)
	}
}

// runName names what belongs to one run in the task's directory.
func runName(run *linkpb.Run) string {
	return fmt.Sprintf("%s-%d", filepath.Base(run.GetGang()), run.GetAttempt())
}

// runOutputDir and runCheckpointDir are where a run's files go, below the task's
// directory. They are removed when the run is over.
func runOutputDir(run *linkpb.Run) string     { return filepath.Join(outputDir, runName(run)) }
func runCheckpointDir(run *linkpb.Run) string { return filepath.Join(checkpointDir, runName(run)) }

// openBelow opens a regular file below root, which is the directory at, by the
// path that a runner gave, and returns its name in root: the keeper may read what
// the runner may not.
func openBelow(root *os.Root, at, path string) (name string, f *os.File, err error) {
	name = path
	if filepath.IsAbs(path) {
		if name, err = filepath.Rel(at, path); err != nil {
			return "", nil, err
		}
	}
	f, err = root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not block
	if err != nil {
		return "", nil, err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = errors.New("not a regular file")
	}
	if err != nil {
		return "", nil, errors.Join(err, f.Close())
	}
	return name, f, nil
}
