package machine

import (
	"cmp"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// abortTimeout is how long ranks may take to end a run when they are ordered to. A rank that waits for a dead peer
// may never receive the order.
const abortTimeout = 2 * time.Second

// stopper ends a run early. The lane stays warm when its gang is preempted or cancelled, or when the runner refuses
// the gang's input. A tenant therefore cannot force the model to be reloaded.
type stopper struct {
	settings  *settings
	clock     *clock
	out       *outbox
	status    *status
	readiness *readiness
	closer    *closer
}

func (s *stopper) yield(order *linkpb.KeeperOrder, y *linkpb.Yield) {
	attempt := AttemptOf(y)
	r := s.status.find(attempt)
	if r == nil {
		s.out.refuse(order, fmt.Sprintf("the lane is not running %v", attempt))
		return
	}
	// A lane that has to be reset anyway does not wait for a download to finish.
	resetAfterDownload := s.status.resetsAfterRun() && r.isDispatching()
	switch {
	case s.status.isClosing():
	case s.status.isPaused() || resetAfterDownload:
		s.closer.terminate(y.GetReason())
	case y.GetWithinMillis() > 0:
		limit := cmp.Or(s.settings.stopTimeout, time.Duration(y.GetWithinMillis())*time.Millisecond)
		s.yieldWithin(r, limit, y.GetReason())
	case !r.hasAllResults(): // otherwise the run ends soon by itself
		s.abort(r, y.GetReason())
	}
}

// yieldWithin ends the run, and kills the ranks unless all have stopped within the limit. It can
// only shorten an earlier yield.
func (s *stopper) yieldWithin(r *run, limit time.Duration, reason string) {
	if !s.settings.resident { // such ranks cannot acknowledge a yield, and hold no weights
		s.closer.terminate(reason)
		return
	}
	if r.isStoring() {
		s.out.do(CancelUploads{Commits: true})
	}
	s.abort(r, reason)
	if s.status.current() == r {
		r.abort.cancelWithin(s.clock.Now(), limit, reason)
	}
}

// laneSurvives reports whether the lane can serve other gangs after an error of its run.
func (s *stopper) laneSurvives(r *run, e runner.Error) bool {
	return s.settings.resident && !r.order.GetSingleUse() && e.IsRefusal()
}

// failRun ends a run with a rank's error, and closes the lane unless it can survive the error.
func (s *stopper) failRun(r *run, local int, e runner.Error) {
	reason := s.reportError(r, local, e)
	if s.laneSurvives(r, e) {
		s.abort(r, reason, local)
	} else {
		s.closer.fail(closeDetails{outcome: linkpb.Outcome_OUTCOME_ERROR, reason: reason})
	}
}

// refuseInput fails a run that no rank has received. The leader may meanwhile have ordered that run to yield. The
// caller ends the run with tryRelease.
func (s *stopper) refuseInput(r *run, e runner.Error) {
	reason := s.reportError(r, 0, e)
	s.beginAbort(r, reason)
	r.abort.markAllStopped()
}

// abortWithoutPeer ends a run that lost a peer. Its ranks are not to blame, and can serve other runs.
func (s *stopper) abortWithoutPeer(r *run) {
	local, e := r.lostPeers.first()
	reason := s.reportError(r, local, e)
	s.abort(r, reason)
}

// reportError passes a rank's error on to gangd, and returns its description.
func (s *stopper) reportError(r *run, local int, e runner.Error) string {
	e.Class = Clip(e.Class, MaxNameBytes)
	e.Message = Clip(e.Message, MaxMessageBytes)
	report := &linkpb.RunnerError{
		Gang:      r.order.GetGang(),
		Attempt:   r.order.GetAttempt(),
		Rank:      r.globalRank(local),
		Class:     e.Class,
		Retryable: e.Retryable,
		Message:   e.Message,
		GoodStep:  uint32(e.GoodStep),
		Refusal:   s.laneSurvives(r, e),
		ExitCode:  int32(e.ExitCode),
	}
	if e.Rank != nil {
		report.Culprit = new(uint32(*e.Rank))
	}
	s.out.sendReliably(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Error{Error: report}})
	return describeFailure(int(r.globalRank(local)), e)
}

// abort ends the run and keeps the lane. stopped lists the ranks that have already ended the run.
func (s *stopper) abort(r *run, reason string, stopped ...int) {
	if r.isAborting() {
		return
	}
	s.beginAbort(r, reason)
	for _, local := range stopped {
		r.abort.markStopped(local)
	}
	if !r.isDispatching() { // otherwise the run is cancelled once the ranks have received it
		s.cancelRanks(r)
	}
}

func (s *stopper) beginAbort(r *run, reason string) {
	// A shorter limit could abandon a checkpoint's upload.
	shortest := s.settings.stopGrace() + s.readiness.stepWait(r.isStarting()) + abortTimeout
	r.beginAbort(s.clock.Now(), max(s.settings.stopTimeout, shortest), reason)
}

// cancelRanks orders all ranks to end an aborted run.
func (s *stopper) cancelRanks(r *run) {
	if !s.settings.resident {
		r.saves.cancelUploads()
		s.out.do(KillRun{Run: r.order, Grace: s.settings.stopGrace()})
		return
	}
	s.out.do(CancelRun{r.attempt()})
	r.saves.cancelUploads()
	for local := range s.settings.ranks {
		if r.hasResult(local) || r.lostPeers.has(local) {
			r.abort.markStopped(local)
		}
	}
	s.tryRelease(r)
}

func (s *stopper) handleRankStopped(r *run, local int) {
	r.abort.markStopped(local)
	s.tryRelease(r)
}

func (s *stopper) handleRunKilled(e RunKilled) {
	r := s.status.findLive(e.Attempt)
	if r == nil || !r.isAborting() {
		return
	}
	if e.Err != nil {
		s.closer.fail(closeDetails{outcome: linkpb.Outcome_OUTCOME_CANCELLED, reason: e.Err.Error()})
		return
	}
	r.abort.markAllStopped()
	s.tryRelease(r)
}

// abortTimedOut handles the deadline of an aborted run. If the ranks have stopped, only the blob store is slow: the
// uploads are cancelled, and the lane stays open. Otherwise the lane closes.
func (s *stopper) abortTimedOut(r *run) {
	a := r.abort
	if a.extendForUploads(s.clock.Now().Add(abortTimeout)) {
		s.out.do(CancelUploads{Commits: true})
		return
	}
	reason := fmt.Sprintf("%s; its ranks did not stop within %v", a.message, a.limit)
	if s.settings.resident {
		reason += " (stop_timeout)"
	}
	if a.cause == abortForCancel {
		s.closer.terminate(reason)
	} else {
		s.closer.fail(closeDetails{outcome: linkpb.Outcome_OUTCOME_CANCELLED, reason: reason})
	}
}

// tryRelease ends an aborted run once all ranks have stopped, and nothing is being uploaded.
func (s *stopper) tryRelease(r *run) {
	if !r.abort.allStopped() || r.saves.isUploading() || r.isStoring() {
		return
	}
	reason := r.abort.message
	s.removeFiles(r)
	s.out.emitIdle(TaskEventAlways, "Gang %s attempt %d left the lane: %s", r.order.GetGang(), r.order.GetAttempt(), reason)
	s.release(r, linkpb.Outcome_OUTCOME_YIELDED, reason, r.retirementReason())
}

func (s *stopper) removeFiles(r *run) {
	if s.status.resetsAfterRun() {
		s.out.do(Reset{})
	} else {
		s.out.do(Clear{r.order})
	}
}

// release reports the end of a run. The lane is then idle, or closes if there is a reason to retire it.
func (s *stopper) release(r *run, outcome linkpb.Outcome, message, retirement string) {
	processesGone := !s.settings.resident
	closing := retirement != ""
	report := r.endedReport(outcome, message, processesGone, closing)
	report.GetEnded().Uploading = r.uploading
	s.out.sendReliably(report)
	s.status.endRun()
	if closing {
		s.closer.failRunner(retirement)
	}
}
