package keeper

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// freezeTimeout limits how long freezing is retried, because the gang's next attempt may start 3 s after the lease has ended.
const freezeTimeout = 2 * time.Second

func (k *keeper) pause(a machine.Pause) {
	if err := k.freezer.freeze(k.self.Group, k.dir, !k.cfg.SeesMounts()); err != nil {
		go k.post(machine.PauseFailed{Err: err})
		return
	}
	k.output.gangLog.writeNotice("paused: " + a.Reason)
	var overrides gang.Overrides
	_ = json.Unmarshal(a.Run.GetOverrides(), &overrides) // empty if the gang has none
	k.checkpoints.Pause(k.flushPaths(slices.Concat(k.cfg.SharedPaths(), overrides.SharedPaths())))
	pids, _ := k.self.Group.PIDs() // without a cgroup, all processes are in freezer.stopped
	for _, ref := range k.freezer.stopped {
		pids = append(pids, ref.PID)
	}
	go func() {
		if lock := process.FindLock(pids, process.ServesFiles()); lock.Path != "" {
			k.post(machine.LockHeld{PausedAt: a.At, Path: lock.Path, Exclusive: lock.Exclusive})
		}
	}()
}

func (k *keeper) resume(a machine.Resume) {
	k.output.gangLog.writeNotice("resumed after " + a.After.String())
	if err := k.freezer.thaw(k.self.Group); err != nil {
		go k.post(machine.PauseFailed{Err: err})
	}
	k.checkpoints.Resume()
}

// flushPaths flushes the file systems of paths in the background, and returns a channel that is closed when it is
// done. The kernel would otherwise flush them up to 30 s later, and could overwrite data of the gang's next attempt.
func (k *keeper) flushPaths(paths []string) <-chan struct{} {
	var flushing sync.WaitGroup
	for _, path := range paths {
		flushing.Go(func() {
			if err := k.writeBack(path); err != nil {
				k.log.Warn("failed to flush the writes of the paused gang", "path", path, "error", err)
			}
		})
	}
	done := make(chan struct{})
	go func() {
		flushing.Wait()
		close(done)
	}()
	return done
}

// freezer suspends a lane's processes. It prefers the cgroup's freezer, which programs cannot observe.
type freezer struct {
	// stopped are the processes that got SIGSTOP instead, parents first.
	stopped []process.Ref
}

// freeze suspends the lane's processes. If the lane has a launcher, it also searches outside the cgroup, because the
// launcher may have a daemon start the ranks.
func (f *freezer) freeze(group cgroup.Group, dir lane.Dir, hasLauncher bool) error {
	deadline := time.Now().Add(freezeTimeout)
	err := group.Freeze()
	frozen := err == nil || errors.Is(err, cgroup.ErrFreezing)
	if frozen && !hasLauncher {
		return nil
	}
	seen := make(map[int]bool)
	if frozen {
		pids, err := group.PIDs()
		if err != nil {
			return err
		}
		for _, pid := range pids {
			seen[pid] = true
		}
	}
	for before := -1; before < len(seen); { // repeat until a pass finds no new process
		before = len(seen)
		roots, err := dir.ProcessesByEnv()
		for err != nil && time.Now().Before(deadline) { // the search times out on a busy host
			time.Sleep(endPollLimit)
			roots, err = dir.ProcessesByEnv()
		}
		if err == nil {
			err = f.stopTrees(append([]int{os.Getpid()}, roots...), seen)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// stopTrees sends SIGSTOP to the roots, other than this process, and to their descendants. It skips the processes in seen.
func (f *freezer) stopTrees(roots []int, seen map[int]bool) error {
	for _, root := range roots {
		if seen[root] {
			continue
		}
		tree, err := process.Descendants(root)
		if err != nil {
			return err
		}
		if stat, err := process.Read(root); err == nil && root != os.Getpid() {
			tree = slices.Insert(tree, 0, stat)
		}
		for _, stat := range tree {
			if seen[stat.PID] {
				continue
			}
			ref := process.Ref{PID: stat.PID, Started: stat.Started}
			seen[ref.PID] = true
			f.stopped = append(f.stopped, ref)
			if err := ref.Signal(syscall.SIGSTOP); err != nil && ref.Alive() {
				return err
			}
		}
	}
	return nil
}

func (f *freezer) thaw(group cgroup.Group) error {
	f.signalStopped(syscall.SIGCONT)
	return group.Thaw()
}

// killStopped kills the processes that got SIGSTOP. It must be called before ranks.awaitTermination, which would miss a
// descendant that is outside the cgroup and has changed its environment.
func (f *freezer) killStopped() { f.signalStopped(syscall.SIGKILL) }

// signalStopped signals the stopped processes, children first, so that no parent observes a stopped child.
func (f *freezer) signalStopped(signal syscall.Signal) {
	for _, ref := range slices.Backward(f.stopped) {
		_ = ref.Signal(signal) // signalling it was permitted before, so an error means that it is gone
	}
	f.stopped = nil
}
