package keeper

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// flushWait bounds how long a file server delays the lane's end, which frees its GPUs.
const flushWait = 2 * time.Second

// remoteWrites tracks whether the driver must flush after the lane's end, before the leader restarts its gang.
type remoteWrites struct {
	// localVolumes and localHost are as in linkpb.Admit.
	localVolumes, localHost bool
	// writer is true once the lane may have written to a file server, and marked once the driver can know that.
	writer, marked bool
	// binds are the writable bind mounts of its gangs.
	binds []string
}

func newRemoteWrites(c lane.Config) remoteWrites {
	host := process.OnLocalDisks("/")
	return remoteWrites{localHost: host, localVolumes: host || process.OnLocalDisks(c.SharedPaths()...)}
}

// markUnflushed is called as soon as the lane is a writer, in case the keeper is killed.
func (k *keeper) markUnflushed() {
	if k.remote.localHost || k.remote.marked {
		return
	}
	err := lane.MarkUnflushed(filepath.Dir(string(k.dir)), k.cfg.Lane)
	if err != nil && !k.remote.writer {
		k.log.Warn("failed to record that the lane may leave unflushed writes; retrying", "error", err)
	}
	k.remote.writer, k.remote.marked = true, err == nil
}

func (r *remoteWrites) observe(run *linkpb.Run) {
	var overrides gang.Overrides
	if run.GetWritesVolume() && json.Unmarshal(run.GetOverrides(), &overrides) == nil {
		r.binds = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.binds, overrides.SharedPaths()))))
	}
}

// flushRemote reports whether the file servers have all writes of the lane's ended processes. Otherwise the driver takes over.
func (k *keeper) flushRemote(r remoteWrites) bool {
	if !r.writer {
		return true
	}
	done := make(chan error, 1)
	go func() { done <- k.writeBackAll(r) }()
	select {
	case err := <-done:
		if err == nil {
			_ = lane.ClearUnflushed(filepath.Dir(string(k.dir)), k.cfg.Lane) // otherwise the driver flushes again
			return true
		}
		k.log.Warn("failed to flush shared storage", "error", err)
	case <-time.After(flushWait):
	}
	if !r.marked {
		unix.Sync() // the driver would not
	}
	return !r.marked
}

// flushFinished waits until the file servers have all writes of a successful run, which the leader does not fence.
func (k *keeper) flushFinished(ctx context.Context, run *linkpb.Run, r remoteWrites) error {
	if !r.writer || run.GetVideo() {
		return nil
	}
	done := make(chan error, 1)
	go func() { done <- k.writeBackAll(r) }()
	slow := time.After(flushWait)
	for {
		select {
		case err := <-done:
			if err != nil { // not a failure, because the error may be from another program's write
				k.post(machine.Said{Message: runner.Warning{
					Attempt: machine.AttemptOf(run), Class: runner.ClassFlushFailed, Message: "files on shared storage may be incomplete: " + err.Error(),
				}})
			}
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-slow:
			k.post(machine.StoreWaiting{Run: run, Result: true, Locked: true, Err: errors.New("the file server is slow or unreachable")})
			defer k.post(machine.StoreWaiting{Run: run, Result: true, Locked: true})
		}
	}
}

func (k *keeper) writeBackAll(r remoteWrites) (errs error) {
	for _, path := range slices.Concat(k.cfg.SharedPaths(), r.binds) {
		if !process.OnLocalDisks(path) {
			errs = errors.Join(errs, writeBack(path, k.hooks.Latest().Task().User))
		}
	}
	return errs
}

// writeBack flushes the file system of a path, and the network file systems below it.
func writeBack(path string, user *process.Credential) error {
	all := func() error {
		resolved, err := filepath.EvalSymlinks(path)
		if err != nil {
			return err
		}
		below, err := process.RemoteMountsBelow(resolved)
		for _, point := range slices.Compact(append([]string{resolved}, below...)) {
			err = errors.Join(err, syncFileSystem(point))
		}
		return err
	}
	err := all()
	if errors.Is(err, os.ErrPermission) { // as with root_squash
		return user.Do(all)
	}
	return err
}

func syncFileSystem(path string) error {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(f.Fd())), f.Close())
}
