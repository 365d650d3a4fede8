package keeper

import (
	"context"
	"encoding/json"
	"errors"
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
	// localVolumes, localHost and hostMounts are as in linkpb.Admit.
	localVolumes, localHost, hostMounts bool
	// undeclared is true once a gang could write to the host's mounts.
	undeclared bool
	// lastError is the node's LastFlushError from before the latest run.
	lastError time.Time
	// run is that run.
	run *linkpb.Run
	// writer is true once the lane may have written to a file server, and marked once the driver can know that.
	writer, marked bool
	// binds are the writable bind mounts of its gangs.
	binds []string
}

func newRemoteWrites(c lane.Config) remoteWrites {
	host := process.OnLocalDisks("/")
	return remoteWrites{localHost: host, localVolumes: host || process.OnLocalDisks(c.SharedPaths()...), hostMounts: !host && hasHostMounts(c)}
}

// markUnflushed is called as soon as the lane is a writer, in case the keeper is killed.
func (k *keeper) markUnflushed() {
	if k.remote.localHost || k.remote.marked {
		return
	}
	err := lane.MarkUnflushed(k.stateDir(), k.cfg.Lane)
	if err != nil && !k.remote.writer {
		k.log.Warn("failed to record that the lane may leave unflushed writes; retrying", "error", err)
	}
	k.remote.writer, k.remote.marked = true, err == nil
}

// observeRun records where a run may write, before it starts.
func (k *keeper) observeRun(run *linkpb.Run) {
	r := &k.remote
	if run == nil || r.localHost || r.run != nil && machine.AttemptOf(r.run) == machine.AttemptOf(run) {
		return
	}
	var overrides gang.Overrides
	_ = json.Unmarshal(run.GetOverrides(), &overrides) // empty if the gang has none
	r.binds = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.binds, overrides.SharedPaths()))))
	r.run, r.lastError = run, lane.LastFlushError(k.stateDir())
	if r.hostMounts && !run.GetVideo() {
		r.undeclared = true
		k.markUnflushed()
	}
}

func (k *keeper) stateDir() string { return filepath.Dir(string(k.dir)) }

// flushRemote reports whether the file servers have all writes of the lane's ended processes. Otherwise the driver takes over.
func (k *keeper) flushRemote(r remoteWrites) bool {
	if !r.writer {
		return true
	}
	done := make(chan error, 1)
	go func() { done <- k.writeBackAll(r, true) }()
	select {
	case err := <-done:
		if err == nil {
			_ = lane.ClearUnflushed(k.stateDir(), k.cfg.Lane) // otherwise the driver flushes again
			return true
		}
		k.log.Warn("failed to flush shared storage", "error", err)
	case <-time.After(flushWait):
	}
	if !r.marked {
		unix.Sync() // the driver would not
	}
	return false
}

// flushFinished waits until the file servers have all writes of a successful run, which the leader does not fence.
func (k *keeper) flushFinished(ctx context.Context, run *linkpb.Run, r remoteWrites) error {
	if !r.writer || run.GetVideo() {
		return nil
	}
	done := make(chan error, 1)
	go func() { done <- k.writeBackAll(r, false) }()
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
