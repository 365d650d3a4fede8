package checkpoints

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// handlerInterval is how often a program without a handler is checked for one, which it
	// may install once it has started.
	handlerInterval = 5 * time.Second
	// fallbackTimeout is how long a program that saves on its own schedule has to begin a save after a fallback
	// SIGTERM. Lightning, for example, handles that signal only to exit.
	fallbackTimeout = 3 * time.Second
)

// saveRequest signals the processes of a member to save, and tracks their exits. Its slices are indexed by local rank.
type saveRequest struct {
	ranks     []*process.Child
	order     machine.Collect
	hasExited []bool
	// explicitSignals is the bit set of explicitly configured signals, from taskconfig.Checkpoint.Chosen.
	explicitSignals uint64

	signal  syscall.Signal // the signal to send
	workers [][]process.Ref
	state   machine.Request
	// fallback is true if signal is a SIGTERM that the template did not ask for.
	fallback          bool
	checkedAt, sentAt time.Time
	// endedAt is when a rank was first found to have exited after the signal, in Unix milliseconds.
	endedAt int64
}

func (r *saveRequest) globalRank(local int) int { return int(r.order.Run.GetFirstRank()) + local }

func (r *saveRequest) recordExits() {
	for local, child := range r.ranks {
		exited := child.Exited()
		if exited && !r.hasExited[local] && r.state.Signalled {
			r.endedAt = cmp.Or(r.endedAt, time.Now().UnixMilli())
		}
		r.hasExited[local] = exited
	}
}

// exited reports whether the given ranks, or all ranks if none is given, had exited at the last call of recordExits.
func (r *saveRequest) exited(locals ...int) bool {
	if len(locals) == 0 {
		return !slices.Contains(r.hasExited, false)
	}
	return !slices.ContainsFunc(locals, func(local int) bool { return !r.hasExited[local] })
}

// findWorkers returns the workers of each rank. It fails unless every worker of every running rank handles the signal.
func (r *saveRequest) findWorkers(signal syscall.Signal) ([][]process.Ref, error) {
	r.recordExits()
	if r.order.Withheld&(1<<signal) != 0 {
		return nil, fmt.Errorf("%s killed a rank in an earlier attempt", unix.SignalName(signal))
	}
	find := process.Workers
	if r.explicitSignals&(1<<signal) != 0 {
		find = process.WorkersForExplicitSignal
	}
	found := make([][]process.Ref, len(r.ranks))
	for local, child := range r.ranks {
		if r.hasExited[local] {
			continue
		}
		var err error
		found[local], err = find(child.PID, signal)
		if err != nil {
			return nil, fmt.Errorf("rank %d: %w", r.globalRank(local), err)
		}
	}
	return found, nil
}

// chooseSignal chooses a signal, and reports whether there is one to send.
func (r *saveRequest) chooseSignal() bool {
	r.checkedAt = time.Now()
	for i, signal := range []syscall.Signal{r.order.Signal, r.order.Fallback} {
		if signal == 0 {
			continue
		}
		if _, err := r.findWorkers(signal); err != nil {
			r.state.Unhandled = cmp.Or(r.state.Unhandled, err.Error())
			continue
		}
		r.signal = signal
		r.fallback = i > 0
		r.state = machine.Request{HasHandler: r.order.Passive, Signalled: !r.order.Passive}
		break
	}
	return r.state.Signalled
}

// send calls before with each rank's workers, and then signals them.
func (r *saveRequest) send(before func(workers [][]process.Ref)) (err error) {
	r.workers, err = r.findWorkers(r.signal)
	if err != nil {
		return nil // a peer's signal has meanwhile made the program save and shut down
	}
	before(r.workers)
	r.sentAt = time.Now()
	for local, workers := range r.workers {
		for _, worker := range workers {
			if err := worker.Signal(r.signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
				return fmt.Errorf("rank %d: signal process %d: %w", r.globalRank(local), worker.PID, err)
			}
		}
	}
	return nil
}

// watchForHandlers checks whether the program has installed its handlers since chooseSignal.
func (r *saveRequest) watchForHandlers() {
	if r.state.Unhandled == "" || r.order.Signal == 0 || time.Since(r.checkedAt) < handlerInterval {
		return
	}
	r.checkedAt = time.Now()
	if _, err := r.findWorkers(r.order.Signal); err == nil && !r.exited() {
		r.state = machine.Request{HasHandler: true}
	}
}

// responseDue reports whether the program may still begin a save in response to the signal.
func (r *saveRequest) responseDue() bool {
	declined := r.exited() || r.order.SelfSaving && time.Since(r.sentAt) > fallbackTimeout
	return r.state.Signalled && !(r.fallback && declined)
}

// launcherOutlivingWorker returns a rank that still runs although one of its workers has exited, or -1.
func (r *saveRequest) launcherOutlivingWorker() int {
	for local, workers := range r.workers {
		if !r.hasExited[local] && len(workers) > 1 && slices.ContainsFunc(workers, func(w process.Ref) bool { return !w.Alive() }) {
			return r.globalRank(local)
		}
	}
	return -1
}

// finished reports whether the ranks have exited in a way that shows that their save is complete. Not every exit
// shows that. A program that saves on its own schedule may handle SIGTERM only to exit, and a wrapper may die while
// its program still runs.
func (r *saveRequest) finished() bool {
	abnormal := func(c *process.Child) bool {
		exit := c.Exit()
		return exit.Code != 0 && exit.Code != 128+int(r.signal) || exit.Signal != 0 && exit.Signal != syscall.SIGTERM
	}
	return r.exited() && !(r.fallback && r.order.SelfSaving) && !slices.ContainsFunc(r.ranks, abnormal)
}

// describeCrash describes an exit by an uncaught exception (code 1) or an unexpected signal, or returns "".
func (r *saveRequest) describeCrash() string {
	for local, child := range r.ranks {
		if !r.hasExited[local] {
			continue
		}
		exit := child.Exit()
		signal := syscall.Signal(exit.Code - 128) // as shells and process.Exit encode it
		if exit.Code == 1 || signal > 0 && signal != r.order.Signal && signal != syscall.SIGTERM {
			return fmt.Sprintf("rank %d %s", r.globalRank(local), exit)
		}
	}
	return ""
}
