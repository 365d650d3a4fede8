package keeper

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// endPollFirst and endPollLimit are the pauses between looks for what is left.
	endPollFirst = 2 * time.Millisecond
	endPollLimit = 50 * time.Millisecond
	// endComplaint is how often a process that does not die is logged: one in
	// the kernel's hands, as with a GPU that hangs, may take its time.
	endComplaint = 10 * time.Second
)

// terminator says when a lane's processes, which were asked to end, are to be
// killed. Its zero value says that they are now.
type terminator struct {
	mu     sync.Mutex
	killAt time.Time
	hasten chan struct{}
}

// end answers the action end; gone is posted once, when nothing is left. No
// rank starts from now on.
func (r *ranks) end(ctx context.Context, signal syscall.Signal, grace time.Duration) {
	killAt := time.Now().Add(grace)
	r.mu.Lock()
	t, first := r.ending, r.ending == nil
	if first {
		t = &terminator{killAt: killAt, hasten: make(chan struct{}, 1)}
		r.ending, r.dead = t, deadOf(r.children)
	}
	r.mu.Unlock()
	t.sooner(killAt)
	if signal == 0 {
		signal = syscall.SIGTERM
	}
	r.closeSpawns(signal)
	if grace > 0 {
		r.tell(runner.Drain{}) // no run will follow
		if err := r.signal(signal); err != nil {
			r.log.Warn("failed to signal some ranks to stop", "error", err)
		}
	}
	if first {
		go r.terminate(ctx, t)
	}
}

// deadOf finds the ranks that have ended, though nobody may have heard of it yet.
func deadOf(children map[int]*process.Child) map[int]bool {
	dead := make(map[int]bool)
	for local, child := range children {
		stat, err := process.Read(child.PID)
		dead[local] = err != nil || stat.State == 'Z' || stat.State == 'X'
	}
	return dead
}

func (t *terminator) sooner(killAt time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if killAt.Before(t.killAt) {
		t.killAt = killAt
	}
	select {
	case t.hasten <- struct{}{}:
	default:
	}
}

func (t *terminator) due() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !time.Now().Before(t.killAt)
}

// terminate posts that all processes of the lane are dead and reaped, and that nothing
// is being saved any more, unless ctx, the keeper's life, ends before.
func (r *ranks) terminate(ctx context.Context, t *terminator) {
	if killUntilGone(ctx, t, r.log, r.remaining, r.kill) != nil {
		return
	}
	r.mu.Lock()
	children, conns := slices.Collect(maps.Values(r.children)), slices.Collect(maps.Values(r.conns))
	r.mu.Unlock()
	for _, child := range children {
		<-child.Done()
	}
	for _, conn := range conns {
		conn.Close()
	}
	r.uploads.end()
	r.commits.end()
	r.post(machine.Gone{})
}

// sweep kills what is left of a run, one by one, since others are to start in the
// lane: Linux 6.18 kills whatever is started into a control group that was ever
// killed as a whole. It returns when nothing is left, or with ctx's error.
func (r *ranks) sweep(ctx context.Context) error {
	return killUntilGone(ctx, &terminator{}, r.log, r.remaining, r.killEach) // due long since
}

// killUntilGone kills what is left, from when it is due, until nothing is or
// ctx ends.
func killUntilGone(ctx context.Context, t *terminator, log hclog.Logger, remaining func() []int, kill func([]int)) error {
	complain := time.Now().Add(endComplaint)
	for delays := retry.Exponential(endPollFirst, endPollLimit); ; {
		pids := remaining()
		if len(pids) == 0 {
			return nil
		}
		if t.due() {
			kill(pids)
		}
		if !time.Now().Before(complain) {
			log.Warn("lane processes did not exit", "pids", pids)
			complain = time.Now().Add(endComplaint)
		}
		select {
		case <-t.hasten:
			delays.Reset()
		case <-time.After(delays.NextBackOff()):
		case <-ctx.Done():
			return fmt.Errorf("stop processes %v: %w", pids, ctx.Err())
		}
	}
}

// remaining returns the processes of the lane: those in its control group; else,
// since orphans become children of this process, all that descend from it; else
// those that somebody else started for it.
func (r *ranks) remaining() []int {
	pids, err := r.group.PIDs()
	if err != nil {
		r.log.Warn("failed to read the lane's cgroup", "error", err)
	}
	if len(pids) > 0 {
		return pids
	}
	stats, err := process.Descendants(os.Getpid())
	if err != nil {
		r.log.Warn("failed to list the lane's processes", "error", err)
	}
	for _, s := range stats {
		pids = append(pids, s.PID)
	}
	if len(pids) > 0 {
		return pids
	}
	if pids, err = straysOf(r.dir); err != nil {
		r.log.Warn("failed to find processes started indirectly by the lane's launcher", "error", err)
	}
	return pids
}

func (r *ranks) kill(pids []int) {
	if err := r.group.Kill(); err != nil {
		r.log.Warn("failed to kill the lane's cgroup", "error", err)
	}
	r.killEach(pids)
}

func (r *ranks) killEach(pids []int) {
	if err := r.signal(syscall.SIGKILL); err != nil {
		r.log.Warn("failed to kill a rank", "error", err)
	}
	for _, pid := range pids {
		// They were found just now; those that descend from this process nobody
		// else reaps, so that at most they are dead already.
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
}
