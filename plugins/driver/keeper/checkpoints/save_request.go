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
	ranks []*process.Child
	order machine.Collect
	gone  []bool
	// chosen is the bit set of explicitly configured signals, from taskconfig.Checkpoint.Chosen.
	chosen uint64

	signal  syscall.Signal // the signal to send
	workers [][]process.Ref
	state   machine.Request
	// fallback is true if signal is a SIGTERM that the template did not ask for.
	fallback          bool
	checkedAt, sentAt time.Time
	// endedAt is when a rank was first found to have exited after the signal, in Unix milliseconds.
	endedAt int64
}

func (q *saveRequest) rank(local int) int { return int(q.order.Run.GetFirstRank()) + local }

func (q *saveRequest) recordExits() {
	for local, child := range q.ranks {
		exited := child.Exited()
		if exited && !q.gone[local] && q.state.Signalled {
			q.endedAt = cmp.Or(q.endedAt, time.Now().UnixMilli())
		}
		q.gone[local] = exited
	}
}

// exited reports whether the given ranks, or all ranks if none is given, had exited at the last call of recordExits.
func (q *saveRequest) exited(locals ...int) bool {
	if len(locals) == 0 {
		return !slices.Contains(q.gone, false)
	}
	return !slices.ContainsFunc(locals, func(local int) bool { return !q.gone[local] })
}

// findWorkers returns the workers of each rank. It fails unless every worker of every running rank handles the signal.
func (q *saveRequest) findWorkers(signal syscall.Signal) ([][]process.Ref, error) {
	q.recordExits()
	if q.order.Withheld&(1<<signal) != 0 {
		return nil, fmt.Errorf("%s killed a rank in an earlier attempt", unix.SignalName(signal))
	}
	find := process.Workers
	if q.chosen&(1<<signal) != 0 {
		find = process.WorkersForExplicitSignal
	}
	found := make([][]process.Ref, len(q.ranks))
	for local, child := range q.ranks {
		if q.gone[local] {
			continue
		}
		var err error
		found[local], err = find(child.PID, signal)
		if err != nil {
			return nil, fmt.Errorf("rank %d: %w", q.rank(local), err)
		}
	}
	return found, nil
}

// prepare chooses a signal, and reports whether there is one to send.
func (q *saveRequest) prepare() bool {
	q.checkedAt = time.Now()
	for i, signal := range []syscall.Signal{q.order.Signal, q.order.Fallback} {
		if signal == 0 {
			continue
		}
		if _, err := q.findWorkers(signal); err != nil {
			q.state.Unhandled = cmp.Or(q.state.Unhandled, err.Error())
			continue
		}
		q.signal = signal
		q.fallback = i > 0
		q.state = machine.Request{HasHandler: q.order.Passive, Signalled: !q.order.Passive}
		break
	}
	return q.state.Signalled
}

// send calls before with each rank's workers, and then signals them.
func (q *saveRequest) send(before func(workers [][]process.Ref)) (err error) {
	q.workers, err = q.findWorkers(q.signal)
	if err != nil {
		return nil // a peer's signal has meanwhile made the program save and shut down
	}
	before(q.workers)
	q.sentAt = time.Now()
	for local, workers := range q.workers {
		for _, worker := range workers {
			if err := worker.Signal(q.signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
				return fmt.Errorf("rank %d: signal process %d: %w", q.rank(local), worker.PID, err)
			}
		}
	}
	return nil
}

// watchForHandlers checks whether the program has installed its handlers since prepare.
func (q *saveRequest) watchForHandlers() {
	if q.state.Unhandled == "" || q.order.Signal == 0 || time.Since(q.checkedAt) < handlerInterval {
		return
	}
	q.checkedAt = time.Now()
	if _, err := q.findWorkers(q.order.Signal); err == nil && !q.exited() {
		q.state = machine.Request{HasHandler: true}
	}
}

// responseDue reports whether the program may still begin a save in response to the signal.
func (q *saveRequest) responseDue() bool {
	declined := q.exited() || q.order.SelfSaving && time.Since(q.sentAt) > fallbackTimeout
	return q.state.Signalled && !(q.fallback && declined)
}

// launcherOutlivingWorker returns a rank that still runs although one of its workers has exited, or -1.
func (q *saveRequest) launcherOutlivingWorker() int {
	for local, workers := range q.workers {
		if !q.gone[local] && len(workers) > 1 && slices.ContainsFunc(workers, func(w process.Ref) bool { return !w.Alive() }) {
			return q.rank(local)
		}
	}
	return -1
}

// finished reports whether the ranks' exits show that their save is complete. Not every exit does: a program that
// saves on its own schedule may handle SIGTERM only to exit, and a wrapper may die while its program still runs.
func (q *saveRequest) finished() bool {
	abnormal := func(c *process.Child) bool {
		exit := c.Exit()
		return exit.Code != 0 && exit.Code != 128+int(q.signal) || exit.Signal != 0 && exit.Signal != syscall.SIGTERM
	}
	return q.exited() && !(q.fallback && q.order.SelfSaving) && !slices.ContainsFunc(q.ranks, abnormal)
}

// crash describes an exit by an uncaught exception (code 1) or an unexpected signal, or returns "".
func (q *saveRequest) crash() string {
	for local, child := range q.ranks {
		if !q.gone[local] {
			continue
		}
		exit := child.Exit()
		signal := syscall.Signal(exit.Code - 128) // as shells and process.Exit encode it
		if exit.Code == 1 || signal > 0 && signal != q.order.Signal && signal != syscall.SIGTERM {
			return fmt.Sprintf("rank %d %s", q.rank(local), exit)
		}
	}
	return ""
}
