package machine

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/savesignal"
)

const (
	// maxEarlyMessages limits the messages of each rank that are buffered until the dispatch has ended.
	maxEarlyMessages = 1024
	// maxWarnings is how many warnings of a run a lane passes on. Each is a line in the leader's log.
	maxWarnings = 8
)

// attemptRef is a link message that names an attempt.
type attemptRef = interface {
	GetGang() string
	GetAttempt() uint32
}

// AttemptOf returns the attempt that a link message refers to.
func AttemptOf(m attemptRef) runner.Attempt {
	return runner.Attempt{Gang: m.GetGang(), Number: int(m.GetAttempt())}
}

// runPhase is the phase of a run. A run can yield in any phase.
type runPhase int

const (
	dispatching runPhase = iota // not all ranks have the order yet
	running
	storing // the results are being uploaded
)

// run holds the progress of this lane's member of one attempt.
type run struct {
	order  *linkpb.Run // immutable; its rank numbers count processes
	began  time.Time
	maxRun time.Duration // measured from began; 0 means no limit

	phase runPhase
	// earlyEvents buffers the ranks' events that arrive before the dispatch has ended.
	earlyEvents []Event
	results     []*runner.Result // indexed by local rank
	exitSeen    []bool           // indexed by local rank
	steps       []int            // the latest step that each rank has reported
	// stage is the latest Stage report of the first rank or, with protocol "none", the latest Activity report.
	stage    *linkpb.KeeperReport
	warnings int
	// uploading is true once the run has succeeded and its files are in the node's spool.
	uploading bool
	// retirement is why the lane must close after the run, or "".
	retirement string

	saves     *saves
	signals   *savesignal.Tracker
	lostPeers lostPeers
	worker    worker
	abort     *abort // nil unless the run ends early and the lane stays open
	pause     *pause // nil unless the ranks are frozen
}

// newRun returns the run for an order. The order's rank numbers must count processes.
func newRun(now time.Time, order *linkpb.Run, s *settings, out *outbox) *run {
	return &run{
		order:    order,
		began:    now,
		maxRun:   time.Duration(order.GetMaxRunMillis()) * time.Millisecond,
		results:  make([]*runner.Result, s.ranks),
		exitSeen: make([]bool, s.ranks),
		steps:    make([]int, s.ranks),
		saves:    &saves{out: out, order: order, ranks: s.ranks},
		signals:  savesignal.New(withOptions(s.checkpoints, order), s.killGrace),
	}
}

// newCancelledRun returns a run without ranks, for an attempt that is cancelled before it begins.
func newCancelledRun(c *linkpb.Cancel, s *settings, out *outbox) *run {
	r := newRun(time.Time{}, &linkpb.Run{Gang: c.GetGang(), Attempt: c.GetAttempt()}, s, out)
	r.results = nil
	r.steps = nil
	return r
}

func (r *run) attempt() runner.Attempt { return AttemptOf(r.order) }

// globalRank returns a local rank's number in its gang, which is its RANK variable.
func (r *run) globalRank(local int) uint32 { return r.order.GetFirstRank() + uint32(local) }

func (r *run) isDispatching() bool { return r.phase == dispatching }

func (r *run) isStoring() bool { return r.phase == storing }

func (r *run) isAborting() bool { return r.abort != nil }

func (r *run) isFrozen() bool { return r.pause != nil }

func (r *run) hasResult(local int) bool { return r.results[local] != nil }

func (r *run) hasAllResults() bool { return !slices.Contains(r.results, nil) }

// isStarting reports whether any rank has not reported a step yet.
func (r *run) isStarting() bool { return slices.Contains(r.steps, 0) }

// isInProgress reports whether the ranks have the order, have work left, and have not been ordered to stop.
func (r *run) isInProgress() bool { return !r.isDispatching() && !r.isAborting() && !r.hasAllResults() }

func (r *run) setMaxRun(limit time.Duration) { r.maxRun = limit }

// maxRunEnd returns when the run reaches max_run, or the zero time if it has no limit.
func (r *run) maxRunEnd() time.Time {
	if r.maxRun == 0 {
		return time.Time{}
	}
	return r.began.Add(r.maxRun)
}

// finishTimeout returns the gang's finish_timeout. It is 0 unless the gang ends with member 0.
func (r *run) finishTimeout() time.Duration {
	return time.Duration(r.order.GetMemberZeroWaitMillis()) * time.Millisecond
}

// bufferEarly keeps an event until the dispatch has ended.
func (r *run) bufferEarly(e Event) { r.earlyEvents = append(r.earlyEvents, e) }

// checkEarly fails if the buffer of early messages is full.
func (r *run) checkEarly() error {
	if len(r.earlyEvents) >= maxEarlyMessages*len(r.results) {
		return fmt.Errorf("%w: %d messages arrived before all ranks received the run command", runner.ErrProtocol, len(r.earlyEvents))
	}
	return nil
}

func (r *run) endDispatch() { r.phase = running }

func (r *run) takeEarly() []Event {
	early := r.earlyEvents
	r.earlyEvents = nil
	return early
}

// recordStep records a rank's step. It fails unless the steps increase, because gangd derives estimates from them.
func (r *run) recordStep(local, step int) error {
	if last := r.steps[local]; step <= last {
		return fmt.Errorf("%w: step %d reported after step %d", runner.ErrProtocol, step, last)
	}
	r.steps[local] = step
	return nil
}

func (r *run) recordStage(report *linkpb.KeeperReport) { r.stage = report }

func (r *run) recordExit(local int) { r.exitSeen[local] = true }

func (r *run) recordResult(local int, result runner.Result) { r.results[local] = &result }

// countWarning counts a warning, and reports whether it is within maxWarnings.
func (r *run) countWarning() bool {
	if r.warnings >= maxWarnings {
		return false
	}
	r.warnings++
	return true
}

// beginStore enters the storing phase, and returns the results of all ranks.
func (r *run) beginStore() []runner.Result {
	r.phase = storing
	results := make([]runner.Result, 0, len(r.results))
	for _, result := range r.results {
		results = append(results, *result)
	}
	return results
}

func (r *run) endStore(uploading bool) {
	r.phase = running
	r.uploading = uploading
}

// retire makes the lane close after the run, because of what happened to a rank.
func (r *run) retire(local int, what string) {
	r.retirement = fmt.Sprintf("rank %d %s", r.globalRank(local), what)
}

func (r *run) retirementReason() string { return r.retirement }

func (r *run) beginAbort(now time.Time, limit time.Duration, reason string) {
	r.abort = &abort{message: reason, limit: limit, deadlineAt: now.Add(limit), stopped: make([]bool, len(r.results))}
}

func (r *run) freeze(now time.Time) { r.pause = newPause(now, r.order) }

// thaw ends the pause, and returns it.
func (r *run) thaw() *pause {
	ended := r.pause
	r.pause = nil
	return ended
}

// replay returns the reports of the latest stage, from which a new leader can detect a hung run, and of the latest checkpoint.
func (r *run) replay() []*linkpb.KeeperReport {
	var reports []*linkpb.KeeperReport
	if r.stage != nil {
		reports = append(reports, r.stage)
	}
	return append(reports, r.saves.replay()...)
}

func (r *run) endedReport(outcome linkpb.Outcome, message string, processesGone, closing bool) *linkpb.KeeperReport {
	ended := &linkpb.Ended{
		Gang:          r.order.GetGang(),
		Attempt:       r.order.GetAttempt(),
		Outcome:       outcome,
		Message:       Clip(message, MaxMessageBytes),
		ProcessesGone: processesGone,
		Closing:       closing,
	}
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Ended{Ended: ended}}
}
