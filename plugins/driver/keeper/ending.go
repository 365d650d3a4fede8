package keeper

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// endPollFirst and endPollLimit are the first and the longest pause between checks for remaining processes.
	endPollFirst = 2 * time.Millisecond
	endPollLimit = 50 * time.Millisecond
	// stuckLogInterval is how often a process that survives SIGKILL is logged. A process that is blocked in the
	// kernel, for example on a hung GPU, may take long to die.
	stuckLogInterval = 10 * time.Second
)

// terminate signals the lane's processes, and kills them after grace. No rank can start afterwards. The first call's
// onGone runs when no process is left. A later call can only shorten the grace period.
func (r *ranks) terminate(ctx context.Context, signal syscall.Signal, grace time.Duration, onGone func()) {
	var graceful context.Context
	r.mu.Lock()
	if r.endGrace == nil {
		graceful, r.endGrace = context.WithTimeout(context.Background(), grace)
		r.exitedBeforeClose = exitedByRank(r.children)
	} else {
		time.AfterFunc(grace, r.endGrace)
	}
	r.mu.Unlock()
	signal = cmp.Or(signal, syscall.SIGTERM)
	r.extraCommands.close(signal)
	if grace > 0 {
		r.broadcast(runner.Drain{}) // no run will follow
		r.requestStop(signal, r.endGrace)
	}
	if graceful != nil {
		go r.awaitTermination(ctx, graceful, onGone)
	}
}

// exitedByRank reports for each local rank whether its process has exited, even if the Exited event has not been posted yet.
func exitedByRank(children map[int]*process.Child) map[int]bool {
	dead := make(map[int]bool)
	for local, child := range children {
		stat, err := process.Read(child.PID)
		dead[local] = err != nil || stat.State == 'Z' || stat.State == 'X'
	}
	return dead
}

// exitedRanks returns the local ranks whose latest process has ended, whether or not that was reported yet.
func (r *ranks) exitedRanks() []int {
	r.mu.Lock()
	defer r.mu.Unlock()
	var exited []int
	for local, dead := range exitedByRank(r.children) {
		if dead {
			exited = append(exited, local)
		}
	}
	return exited
}

// awaitTermination kills the lane's processes once graceful ends, and calls onGone when all of them are dead and
// reaped. It returns early if ctx ends.
func (r *ranks) awaitTermination(ctx, graceful context.Context, onGone func()) {
	if killUntilGone(ctx, graceful, r.log, r.remainingPIDs, r.kill) != nil {
		return
	}
	r.mu.Lock()
	children := slices.Collect(maps.Values(r.children))
	conns := slices.Collect(maps.Values(r.conns))
	r.mu.Unlock()
	for _, child := range children {
		<-child.Done()
	}
	for _, conn := range conns {
		conn.Close()
	}
	onGone()
}

// killUntilGone polls until no process remains, and returns an error if ctx ends first. The context graceful
// represents the grace period: once it has ended, each poll kills the remaining processes.
func killUntilGone(ctx, graceful context.Context, log hclog.Logger, remaining func() []int, kill func([]int)) error {
	nextStuckLog := time.Now().Add(stuckLogInterval)
	graceEnded := graceful.Done()
	for delays := retry.Exponential(endPollFirst, endPollLimit); ; {
		pids := remaining()
		if len(pids) == 0 {
			return nil
		}
		if graceful.Err() != nil {
			graceEnded = nil
			kill(pids)
		}
		if !time.Now().Before(nextStuckLog) {
			log.Warn("lane processes did not exit", "pids", pids)
			nextStuckLog = time.Now().Add(stuckLogInterval)
		}
		select {
		case <-graceEnded:
			delays.Reset()
		case <-time.After(delays.NextBackOff()):
		case <-ctx.Done():
			return fmt.Errorf("stop processes %v: %w", pids, ctx.Err())
		}
	}
}

// lanePIDs returns the processes in the lane's cgroup. If there are none, it returns the keeper's descendants, which
// include orphans.
func (r *ranks) lanePIDs() []int {
	pids, err := r.group.PIDs()
	if err != nil {
		r.log.Warn("failed to read the lane's cgroup", "error", err)
	}
	if len(pids) > 0 || !process.HasChildren() {
		return pids
	}
	stats, err := process.Descendants(os.Getpid())
	if err != nil {
		r.log.Warn("failed to list the lane's processes", "error", err)
	}
	for _, s := range stats {
		pids = append(pids, s.PID)
	}
	return pids
}

// remainingPIDs returns the same processes as lanePIDs. If there are none, it returns the processes that a daemon,
// such as a container engine, has started for the lane.
func (r *ranks) remainingPIDs() []int {
	if pids := r.lanePIDs(); len(pids) > 0 {
		return pids
	}
	pids, err := r.dir.ProcessesByEnv()
	if err != nil {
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
	if err := r.group.KillEach(); err != nil {
		r.log.Warn("failed to kill the lane's processes", "error", err)
	}
	if err := r.signal(syscall.SIGKILL); err != nil {
		r.log.Warn("failed to kill a rank", "error", err)
	}
	for _, pid := range pids {
		// The PIDs were listed just now. Only this process reaps its descendants, so their PIDs cannot have been
		// reused, and at worst they are already dead.
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
}

// stop ends a run's processes: SIGTERM, then SIGKILL after grace. It kills them one by one, because
// Linux 6.18 kills whatever is later started in a cgroup that was killed as a whole.
func (r *ranks) stop(ctx context.Context, grace time.Duration) error {
	r.extraCommands.close(syscall.SIGTERM)
	graceful, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	if grace > 0 {
		r.requestStop(syscall.SIGTERM, cancel)
	}
	return killUntilGone(ctx, graceful, r.log, r.remainingPIDs, r.killEach)
}

// requestStop signals the ranks' process groups. If the job has a kill_signal, it works as in Nomad instead: only the
// main processes get the signal, and their exit ends the grace period.
func (r *ranks) requestStop(signal syscall.Signal, endGrace func()) {
	jobSignal := syscall.Signal(r.killSignal.Load())
	if jobSignal == 0 {
		if err := r.signal(signal); err != nil {
			r.log.Warn("failed to signal some ranks to stop", "error", err)
		}
		return
	}
	children := r.processes()
	for _, child := range children {
		if !child.Exited() {
			_ = syscall.Kill(child.PID, jobSignal) // SIGKILL follows in any case
		}
	}
	go func() {
		for _, child := range children {
			<-child.Done()
		}
		endGrace()
	}()
}
