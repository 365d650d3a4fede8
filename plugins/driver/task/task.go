package task

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	retryFirst = 20 * time.Millisecond
	retryLimit = time.Second
	// stopMargin is how long a keeper may take beyond the timeout of a stop.
	stopMargin = 3 * time.Second
	// killTimeout is how long killed processes may take to exit.
	killTimeout = 10 * time.Second
	killPoll    = 10 * time.Millisecond
	// exitPoll is the first polling interval for a keeper's exit. It is short, because the exit usually takes a few
	// milliseconds, and the next lane is waiting.
	exitPoll = time.Millisecond
	// lingerTimeout limits the wait for a keeper that has recorded its lane's end, and so holds no GPU. Such a keeper
	// may never exit, because a thread that syncs a file to a hung NFS server cannot be killed.
	lingerTimeout = time.Second
)

// task is the Nomad task of one lane.
type task struct {
	id, allocID, name string
	dir               lane.Dir
	allocDir          allocdir.Dir
	keeper            process.Ref
	startedAt         time.Time
	stopFollowing     context.CancelFunc // stops follow
	stopReason        string             // empty if Nomad stops the task

	// stopRequested is true once Nomad has requested a stop.
	stopRequested atomic.Bool

	mu   sync.Mutex
	lost *lane.Exit // set once the keeper is known to have died without recording an exit
}

func newTask(c plugin.TaskConfig, dir lane.Dir, keeper process.Ref, startedAt time.Time) *task {
	return &task{id: c.ID, allocID: c.AllocID, name: c.Name, dir: dir, allocDir: allocdir.Dir(c.AllocDir), keeper: keeper, startedAt: startedAt}
}

// exited returns the lane's exit status, and whether the lane has ended.
func (t *task) exited() (lane.Exit, bool) {
	alive := t.keeper.Alive() // checked first, because a keeper records the exit before it ends
	if exit, err := t.dir.Exit(); err == nil {
		return exit, true
	}
	if alive {
		return lane.Exit{}, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lost == nil {
		t.lost = &lane.Exit{Code: 1, At: time.Now(), Message: t.describeLoss()}
	}
	return *t.lost, true
}

// describeLoss describes why the keeper exited without recording the lane's end.
func (t *task) describeLoss() string {
	if message, crashed := reportCrash(t.dir); crashed {
		return message
	}
	return fmt.Sprintf("keeper lost: process %d exited without recording the lane's exit status; it was killed, or the node was restarted", t.keeper.PID)
}

// wait returns when the lane has ended. If the keeper was lost, it kills the remaining processes.
func (t *task) wait(ctx context.Context) (lane.Exit, error) {
	for delays := retry.Exponential(retryFirst, retryLimit); ; {
		reply, err := t.dir.Call(ctx, lane.Request{Op: lane.OpWait})
		if err == nil && reply.Exit != nil {
			return *reply.Exit, nil
		}
		if ctx.Err() != nil {
			return lane.Exit{}, ctx.Err()
		}
		if exit, ok := t.exited(); ok {
			if t.wasLost() {
				return exit, errors.Join(t.killLeftovers(), t.dir.RemoveSharedMemory())
			}
			return exit, nil
		}
		if retry.Sleep(ctx, delays.NextBackOff()) != nil {
			return lane.Exit{}, ctx.Err()
		}
	}
}

func (t *task) wasLost() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.lost != nil
}

// follow passes the lane's events on until it has ended or ctx ends.
func (t *task) follow(ctx context.Context, put func(plugin.TaskEvent)) {
	lastSequence := 0
	forward := func(e lane.Event) {
		if e.Sequence <= lastSequence {
			return
		}
		lastSequence = e.Sequence
		put(plugin.TaskEvent{TaskID: t.id, AllocID: t.allocID, TaskName: t.name, At: e.At, Message: e.Message})
	}
	for delays := retry.Exponential(retryFirst, retryLimit); ; {
		err := t.dir.Follow(ctx, forward)
		if ctx.Err() != nil {
			return
		}
		if exit, ok := t.exited(); ok {
			for _, e := range exit.Events {
				forward(e)
			}
			return
		}
		if !errors.Is(err, lane.ErrNoKeeper) {
			delays.Reset()
		}
		if retry.Sleep(ctx, delays.NextBackOff()) != nil {
			return
		}
	}
}

// stop asks the keeper to end the lane, and kills the lane if the keeper does not.
func (t *task) stop(ctx context.Context, timeout time.Duration, signal string) error {
	if _, ok := t.exited(); ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout+stopMargin)
	defer cancel()
	_, err := t.dir.Call(ctx, lane.Request{Op: lane.OpStop, Timeout: timeout, Signal: signal, Reason: t.stopReason})
	if err == nil || errors.Is(err, lane.ErrNoKeeper) {
		_, err = t.wait(ctx)
		if err == nil {
			return nil
		}
	}
	if killErr := t.kill(); killErr != nil {
		return errors.Join(err, killErr)
	}
	return t.killLeftovers()
}

// kill ends the keeper, and with it the ranks.
func (t *task) kill() error {
	if err := t.keeper.Signal(syscall.SIGKILL); err != nil && !errors.Is(err, os.ErrProcessDone) && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("kill the keeper, process %d: %w", t.keeper.PID, err)
	}
	deadline := time.Now().Add(killTimeout)
	linger := time.Now().Add(lingerTimeout)
	for delays := retry.Exponential(exitPoll, killPoll); t.keeper.Alive(); {
		if _, err := t.dir.Exit(); err == nil && time.Now().After(linger) {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the keeper, process %d, did not exit after SIGKILL", t.keeper.PID)
		}
		time.Sleep(delays.NextBackOff())
	}
	return nil
}

// killLeftovers kills every process that a dead keeper left: those in its cgroup, and those that still have the
// lane's variable in their environment.
func (t *task) killLeftovers() error {
	k, err := t.dir.Keeper()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	deadline := time.Now().Add(killTimeout)
	for {
		pids, err := k.Group.PIDs()
		if err != nil {
			return err
		}
		marked, err := process.WithEnv(lane.EnvDir + "=" + string(t.dir))
		if err != nil {
			return err
		}
		if len(pids) == 0 && len(marked) == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("processes of the lane in %s did not exit after SIGKILL: %v and %v", t.dir, pids, marked)
		}
		err = k.Group.Kill()
		for _, r := range marked {
			if killErr := r.Signal(syscall.SIGKILL); killErr != nil && !errors.Is(killErr, os.ErrProcessDone) {
				err = errors.Join(err, killErr)
			}
		}
		if err != nil {
			return err
		}
		time.Sleep(killPoll)
	}
}

// destroy kills all remaining processes of the lane, and removes the lane from the node.
func (t *task) destroy(log hclog.Logger) error {
	if t.keeper.PID != 0 {
		if err := t.kill(); err != nil {
			return err
		}
	}
	if err := t.killLeftovers(); err != nil {
		return err
	}
	t.purge(log)
	if k, err := t.dir.Keeper(); err == nil {
		if err := k.Group.Remove(); err != nil {
			return err
		}
	}
	return t.dir.Remove()
}
