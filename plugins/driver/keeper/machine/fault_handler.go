package machine

import (
	"fmt"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/contact"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// faultHandler decides what a rank's error or exit means for the run and the lane.
type faultHandler struct {
	settings *settings
	clock    *clock
	out      *outbox
	status   *status
	contact  *contact.Contact
	loader   *loader
	finisher *finisher
	stopper  *stopper
	closer   *closer
}

// handleFailure handles an error that a rank has reported itself.
func (h *faultHandler) handleFailure(local int, msg runner.Failure) {
	e := msg.Error
	e.Class = runnerClass(e.Class)
	r := h.status.find(msg.Attempt)
	switch {
	case msg.Attempt == runner.Attempt{}:
		h.loader.handleRunnerFailed(local, e)
	case r == nil:
	case r.isAborting():
		h.failedWhileAborting(r, local, e)
	case e.Class == runner.ClassPeerLost:
		r.lostPeers.add(h.clock.Now(), local, e)
	default:
		h.stopper.failRun(r, local, e)
	}
}

// failedWhileAborting handles a rank's last message about a run that is being aborted. If the abort does not explain
// the error, the lane closes once the other ranks have stopped.
func (h *faultHandler) failedWhileAborting(r *run, local int, e runner.Error) {
	switch {
	case e.Class == runner.ClassPeerLost:
		r.lostPeers.add(h.clock.Now(), local, e)
	case e.Class != runner.ClassCancelled && !e.IsRefusal():
		r.retire(local, fmt.Sprintf("failed (%s) while its run was stopping", Clip(e.Class, MaxNameBytes)))
	}
	h.stopper.handleRankStopped(r, local)
}

// handlePinDiscarded closes the lane, regardless of its state, because the cache has discarded a damaged file of its
// model or image.
func (h *faultHandler) handlePinDiscarded(err error) {
	r := h.status.current()
	switch {
	case h.status.isClosing():
	case r != nil:
		h.stopper.failRun(r, 0, runner.Error{Class: weights.ErrorClass, Retryable: true, Message: err.Error()})
	default:
		h.loader.handleWeightsLost(err)
	}
}

// handleSetupFailed fails a run whose ranks are still waiting for its setup.
func (h *faultHandler) handleSetupFailed(e SetupFailed) {
	r := h.status.findLive(e.Attempt)
	switch {
	case r == nil || r.isAborting() || r.hasAllResults(): // the setup was stopped with the run
	case e.Err != nil:
		h.stopper.failRun(r, 0, dispatchError(fmt.Errorf("setup: %w", e.Err)))
	default:
		message := "setup " + h.describeExit(e.Ended, "")
		h.stopper.failRun(r, 0, runner.Error{Class: gang.ClassExit, Retryable: true, Message: message, ExitCode: e.Ended.Exit.Code})
	}
}

// handleConnectionFailed treats a rank as lost because its connection has failed, or it has violated the protocol.
func (h *faultHandler) handleConnectionFailed(local int, err error) {
	description := fmt.Sprintf("lost its runner protocol connection: %v", err)
	h.handleRankLost(local, lane.Exit{Code: 1}, description, &linkpb.RankExit{})
}

func (h *faultHandler) handleExited(e Exited) {
	r := h.status.current()
	if r != nil {
		r.recordExit(e.Local)
	}
	if r != nil && h.withholdExit(r, e) {
		return
	}
	h.applyExit(e, "")
}

// withholdExit ignores or withholds the exit of a worker in a gang that ends with member 0. It reports whether it has done so.
func (h *faultHandler) withholdExit(r *run, e Exited) bool {
	switch {
	case r.order.GetMember() == 0 || r.finishTimeout() == 0:
		return false
	case r.hasAllResults():
	case e.Exit == process.Exit{} || e.OutOfMemory || h.respondsToSignal(r, e):
		return false
	case !r.worker.hasFailure():
		r.worker.withholdFailure(h.clock.Now(), e)
		h.out.do(LogExit{e})
		r.saves.cancelUploads() // the rank may have left half a save
		h.out.emit("Rank %d %s; the attempt fails unless member 0 succeeds within %v (finish_timeout)", r.globalRank(e.Local), e.Exit, r.finishTimeout())
	}
	return true
}

// releaseFailure reports a withheld failure once finish_timeout has passed. It measures that time up to the leader's
// latest lease renewal, because without a leader the keeper cannot learn that member 0 has succeeded.
func (h *faultHandler) releaseFailure() {
	r := h.status.current()
	if r == nil || h.status.isClosing() || r.isAborting() {
		return
	}
	wait := r.finishTimeout()
	if e, due := r.worker.releaseFailure(h.contact.LeaderRenewedAt(), wait); due {
		h.applyExit(e, fmt.Sprintf(", and member 0 was still running %v later (finish_timeout)", wait))
	}
}

func (h *faultHandler) applyExit(e Exited, detail string) {
	description := h.describeExit(e, detail)
	r := h.status.current()
	programExited := r != nil && !h.settings.resident && e.Exit.Signal == 0
	switch {
	case r != nil && h.respondsToSignal(r, e):
		h.interrupt(r, e, description)
	case programExited && e.Exit.Code == 0:
		h.finisher.handleRankSucceeded(r, e.Local)
	case programExited:
		// This rank may not be to blame: when one rank of a collective is lost, the others exit like this.
		h.stopper.failRun(r, e.Local, runner.Error{Class: gang.ClassExit, Retryable: true, Message: description, ExitCode: e.Exit.Code})
	default:
		exit := lane.Exit{Code: e.Exit.Code, Signal: int(e.Exit.Signal), OutOfMemory: e.OutOfMemory}
		h.handleRankLost(e.Local, exit, description, ExitReport(e))
	}
}

func (h *faultHandler) describeExit(e Exited, detail string) string {
	description := e.Exit.String() + detail
	if e.OutOfMemory {
		description += ", out of memory: " + h.memoryAdvice()
	}
	if e.LastLine != "" {
		description += fmt.Sprintf(" (its last line: %s)", e.LastLine)
	}
	return description
}

func (h *faultHandler) memoryAdvice() string {
	if r := h.status.current(); r != nil {
		return h.settings.memory.advice(r.order)
	}
	return h.settings.memory.advice(nil)
}

func (h *faultHandler) respondsToSignal(r *run, e Exited) bool {
	return !e.OutOfMemory && r.signals.Explains(h.clock.Now(), e.Exit, e.HasState)
}

// interrupt handles an exit in response to a checkpoint signal. The save continues.
func (h *faultHandler) interrupt(r *run, e Exited, description string) {
	message := fmt.Sprintf("rank %d %s after a checkpoint signal", r.globalRank(e.Local), description)
	signal, mustReport := r.signals.RecordSignalExit(e.Exit)
	if !mustReport {
		return
	}
	report := &linkpb.Interrupted{
		Gang:    r.order.GetGang(),
		Attempt: r.order.GetAttempt(),
		Message: Clip(message, MaxMessageBytes),
		Signal:  uint32(signal),
	}
	h.out.sendReliably(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Interrupted{Interrupted: report}})
}

// handleRankLost closes the lane, which cannot work without the rank. If the rank has done its part of a run, that run
// ends first.
func (h *faultHandler) handleRankLost(local int, exit lane.Exit, description string, report *linkpb.RankExit) {
	switch r := h.status.current(); {
	case r == nil:
		when := "while the lane was idle"
		if h.status.isLoading() {
			when = "before the runner was ready"
		}
		h.closer.fail(closeDetails{cause: closedByRunner, exit: exit, reason: fmt.Sprintf("rank %d %s %s", local, description, when)})
	case r.hasResult(local):
		r.retire(local, description+" after its run")
	case r.lostPeers.has(local): // reporting the exit would blame this node for the peer's failure
		r.retire(local, description+" after it lost a peer")
	default:
		h.reportExit(r, local, report)
		reason := fmt.Sprintf("rank %d %s", r.globalRank(local), description)
		h.closer.fail(closeDetails{outcome: linkpb.Outcome_OUTCOME_RANK_LOST, exit: exit, reason: reason})
	}
}

// exitedWhileClosing reports a rank that was killed before its run was cancelled. Its peers on
// other nodes may have reported the loss before this node saw it.
func (h *faultHandler) exitedWhileClosing(e Exited) {
	r := h.status.current()
	if r == nil || r.isDispatching() || r.hasResult(e.Local) {
		return
	}
	if e.BeforeStop && e.Exit.Signal != 0 && h.closer.wasCancelled() {
		h.reportExit(r, e.Local, ExitReport(e))
	}
}

func (h *faultHandler) reportExit(r *run, local int, report *linkpb.RankExit) {
	report.Gang = r.order.GetGang()
	report.Attempt = r.order.GetAttempt()
	report.Rank = r.globalRank(local)
	if report.OutOfMemory {
		report.MemoryAdvice = h.memoryAdvice()
	}
	h.out.sendReliably(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_RankExit{RankExit: report}})
}

// ExitReport returns the report of a rank's exit, without the rank and attempt fields.
func ExitReport(e Exited) *linkpb.RankExit {
	return &linkpb.RankExit{
		ExitCode:    int32(e.Exit.Code),
		Signal:      int32(e.Exit.Signal),
		OutOfMemory: e.OutOfMemory,
		LastLine:    Clip(e.LastLine, MaxMessageBytes),
	}
}
