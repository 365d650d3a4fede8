package keeper

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/keeper/checkpoints"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// drainTimeout is how long to wait for the remaining output of a dead rank. One of its children may hold the pipe open.
	drainTimeout = 200 * time.Millisecond
	// drainLimit is the longest wait for that output while lines are still arriving, for example from a filter that a
	// script started with `exec > >(...)`.
	drainLimit = 2 * time.Second
	// exitAfterCloseTimeout is how long a rank may take to exit after it has closed its socket.
	exitAfterCloseTimeout = 2 * time.Second
)

var errEnding = errors.New("the lane is closing")

// ranks owns the runner's processes and their sockets.
type ranks struct {
	dir           lane.Dir
	cfg           lane.Config
	group         cgroup.Group
	spawner       *process.Spawner
	extraCommands *extraCommands
	output        *output
	log           hclog.Logger
	post          func(machine.Event)
	// postDiscards posts an event if the cache has discarded damaged weights. It is called before every event that
	// ends a run, so that a missing file is not blamed on the gang, and no result comes from damaged weights.
	postDiscards func()
	killSignal   atomic.Int32 // the current run's kill_signal, or 0
	refusedForks atomic.Int64 // how many forks the cgroup had refused before the current run

	mu                sync.Mutex
	children          map[int]*process.Child // keyed by local rank, as is conns
	conns             map[int]*runner.Conn
	endGrace          context.CancelFunc // ends the grace period; nil until the lane closes
	exitedBeforeClose map[int]bool       // the ranks that had already exited when the lane began to close
}

// startResident starts a rank that speaks the protocol.
func (r *ranks) startResident(ctx context.Context, c *launch.Config, local int) error {
	path := r.dir.RunnerSocket(local)
	listener, err := runner.Listen(path)
	if err != nil {
		return err
	}
	if user := c.Task().User; user != nil {
		if err := os.Lchown(path, user.UID, user.GID); err != nil {
			return errors.Join(fmt.Errorf("give rank %d its socket: %w", local, err), listener.Close())
		}
	}
	child, err := r.start(c, local, runner.Attempt{}, nil)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	go r.relayMessages(ctx, local, listener, child)
	return nil
}

// start starts a rank for one run or, with a zero attempt, for the life of the lane. It does not wait for a file
// system while it holds mu, because terminate needs mu too.
func (r *ranks) start(c *launch.Config, local int, attempt runner.Attempt, stdin *os.File) (*process.Child, error) {
	command, err := c.Rank(local)
	if err != nil {
		return nil, err
	}
	prepared, err := r.spawner.Prepare(command)
	if err != nil {
		return nil, c.StartError(local, err)
	}
	stdout, out, err := r.output.attach(local, "stdout")
	if err != nil {
		return nil, err
	}
	defer out.Close()
	stderr, errOut, err := r.output.attach(local, "stderr")
	if err != nil {
		return nil, err
	}
	defer errOut.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.endGrace != nil {
		return nil, errEnding
	}
	kills := r.group.OOMKills()
	child, err := prepared.StartWith(process.Stdio{In: stdin, Out: out, Err: errOut})
	if err != nil {
		return nil, c.StartError(local, err)
	}
	if child.BindErr != nil {
		r.log.Warn("failed to bind a rank to its NUMA node", "rank", local, "error", child.BindErr)
	}
	r.children[local] = child
	go r.watch(local, attempt, child, kills, stdout, stderr)
	return child, nil
}

// watch waits for a rank to exit, and posts an Exited event with its last line of output.
func (r *ranks) watch(local int, attempt runner.Attempt, child *process.Child, oomKills int, outputs ...*rankOutput) {
	<-child.Done()
	r.mu.Lock()
	beforeStop := r.endGrace == nil || r.exitedBeforeClose[local]
	r.mu.Unlock()
	exit := child.Exit()
	if !beforeStop || exit.Signal != 0 { // do not wait long, or the resulting exit of a peer would be reported first
		drainOutputs(outputs, 0)
	} else if !drainOutputs(outputs, drainLimit) {
		r.output.warn(fmt.Sprintf("rank %d exited before its background processes, which end with the attempt", int(r.output.firstRank.Load())+local))
	}
	r.log.Info("rank exited", "rank", local, "pid", child.PID, "code", exit.Code, "signal", int(exit.Signal))
	if beforeStop {
		r.postDiscards()
	}
	lastLine := outputs[len(outputs)-1].lastLine()
	if exit.Code != 0 {
		lastLine = r.explainProcessLimit(lastLine)
	}
	r.post(machine.Exited{
		Local: local, Exit: exit, LastLine: lastLine,
		OutOfMemory: exit.Code != 0 && r.group.OOMKills() > oomKills, BeforeStop: beforeStop, Attempt: attempt,
		HasState: checkpoints.LocalBytes(r.cfg.TaskDir) > 0,
	})
}

// relayMessages posts a rank's messages as events until the rank exits.
func (r *ranks) relayMessages(ctx context.Context, local int, listener *runner.Listener, child *process.Child) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		<-child.Done()
		cancel()
	}()
	err := r.listen(ctx, local, listener)
	select {
	case <-child.Done(): // the Exited event reports the failure
	case <-time.After(exitAfterCloseTimeout):
		r.post(machine.ConnectionFailed{Local: local, Err: err})
	}
}

func (r *ranks) listen(ctx context.Context, local int, listener *runner.Listener) error {
	conn, hello, err := listener.Accept(ctx)
	listener.Close()
	if err != nil {
		return err
	}
	defer conn.Close()
	if hello.LocalRank != local {
		return fmt.Errorf("the runner reports local rank %d, expected %d", hello.LocalRank, local)
	}
	r.mu.Lock()
	r.conns[local] = conn
	r.mu.Unlock()
	r.post(machine.RankMessage{Local: local, Message: hello})
	for {
		message, err := conn.Receive()
		if err != nil {
			return err
		}
		switch message.(type) {
		case runner.Result, runner.Failure, runner.Loaded, runner.ModelError, runner.Ready:
			r.postDiscards()
		}
		if failure, ok := message.(runner.Failure); ok {
			failure.Message = r.explainProcessLimit(failure.Message)
			message = failure
		}
		r.post(machine.RankMessage{Local: local, Message: message})
	}
}

// run sends a run to resident ranks, or starts ranks for it. Then it enables the extra commands of `gangd exec` and mpirun.
// gate is nil unless the gang has a setup.
func (r *ranks) run(c *launch.Config, run *linkpb.Run, gate *setupGate) error {
	r.output.firstRank.Store(int64(run.GetFirstRank()))
	r.output.activity.last.Store(nil)
	r.refusedForks.Store(int64(r.group.RefusedForks()))
	r.killSignal.Store(int32(c.KillSignal()))
	for local := range r.cfg.Ranks() {
		if r.cfg.Resident() {
			if err := r.send(local, c.Order(local)); err != nil {
				return fmt.Errorf("send the run command to rank %d: %w", local, err)
			}
		} else if _, err := r.start(c, local, machine.AttemptOf(run), gate.stdin()); err != nil {
			return err
		}
	}
	exec, refusal := c.Exec()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.endGrace == nil {
		r.extraCommands.open(machine.AttemptOf(run), exec, refusal, gate)
	}
	return nil
}

func (r *ranks) send(local int, m runner.Message) error {
	r.mu.Lock()
	conn := r.conns[local]
	child := r.children[local]
	r.mu.Unlock()
	if conn == nil || child.Exited() { // its children may keep the socket open
		return net.ErrClosed
	}
	return conn.Send(m)
}

// broadcast sends a message to all ranks. It ignores errors, because a rank that cannot be reached is lost, which is
// reported separately.
func (r *ranks) broadcast(m runner.Message) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for local, conn := range r.conns {
		if err := conn.TrySend(m); err != nil {
			r.log.Warn("failed to send a message to a rank", "rank", local, "message", m.Type(), "error", err)
		}
	}
}

// signal sends a signal to the process groups of all ranks.
func (r *ranks) signal(s syscall.Signal) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var errs []error
	for _, local := range slices.Sorted(maps.Keys(r.children)) {
		err := r.children[local].Signal(s)
		if err != nil && !errors.Is(err, os.ErrProcessDone) && !errors.Is(err, syscall.ESRCH) {
			errs = append(errs, fmt.Errorf("signal rank %d: %w", local, err))
		}
	}
	return errors.Join(errs...)
}

// processes returns the ranks that have started, ordered by local rank.
func (r *ranks) processes() (children []*process.Child) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, local := range slices.Sorted(maps.Keys(r.children)) {
		children = append(children, r.children[local])
	}
	return children
}

// rssBytes returns the resident memory of all ranks that are still running. In a lane that parks models, mapped files
// do not count, because they change with the models.
func (r *ranks) rssBytes(parks bool) uint64 {
	sum := uint64(0)
	for _, child := range r.processes() {
		if parks {
			bytes, _ := process.AnonymousBytes(child.PID)
			sum += bytes
		} else if stat, err := process.Read(child.PID); err == nil {
			sum += stat.RSSBytes
		}
	}
	return sum
}
