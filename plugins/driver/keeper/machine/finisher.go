package machine

import (
	"cmp"
	"errors"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/dirtar"
)

// finisher collects the results of a run's ranks, stores them, and reports the outcome.
type finisher struct {
	settings *settings
	out      *outbox
	status   *status
	leaks    *leakDetector
	stopper  *stopper
}

func (f *finisher) handleResult(r *run, local int, result runner.Result) {
	if r.isStoring() {
		return
	}
	r.recordResult(local, result)
	if r.isAborting() {
		f.stopper.handleRankStopped(r, local)
		return
	}
	if r.hasAllResults() {
		f.announceSuccess(r)
		if f.settings.resident {
			r.saves.cancelUploads()
		} else if r.saves.isUploading() { // the run's GPUs must not wait for the blob store
			f.out.do(CancelUploads{Commits: true})
		}
		f.advance(r)
	}
}

// announceSuccess reports that member 0's ranks have succeeded. The leader can then stop the other members without
// waiting for member 0's remaining processes and files.
func (f *finisher) announceSuccess(r *run) {
	if r.order.GetMember() == 0 && r.finishTimeout() > 0 {
		done := &linkpb.RunRef{Gang: r.order.GetGang(), Attempt: r.order.GetAttempt()}
		f.out.sendReliably(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_RanksDone{RanksDone: done}})
	}
}

// advance takes the next step toward the end of a run. A run ends only after the uploads of its checkpoints.
func (f *finisher) advance(r *run) {
	switch {
	case f.status.isClosing() || r.saves.isUploading():
	case r.isAborting():
		f.stopper.tryRelease(r)
	case r.hasAllResults():
		results := r.beginStore()
		f.out.do(Store{Run: r.order, Results: results, Grace: r.worker.grace()})
	}
}

// handleRankSucceeded handles the clean exit of a rank with protocol "none". While member 0 may still start processes
// here, the rank counts as running: the run keeps its limits and checkpoints, and its output directory stays open.
func (f *finisher) handleRankSucceeded(r *run, local int) {
	usesMpirun := len(r.order.GetRshTicket()) > 0
	if usesMpirun && r.worker.withholdSuccess(local) {
		f.out.emit("Rank %d has finished; the lane stays open for mpirun until member 0 ends", r.globalRank(local))
		return
	}
	f.handleResult(r, local, runner.Result{Attempt: r.attempt()})
}

func (f *finisher) handleMemberZeroEnded(a runner.Attempt) {
	r := f.status.findLive(a)
	if r == nil || r.isAborting() {
		return
	}
	for _, local := range r.worker.releaseSuccesses() {
		f.handleResult(r, local, runner.Result{Attempt: a})
	}
}

// complete ends the run of a member other than 0 as a success, because member 0 has succeeded. The resulting Store
// action stops any ranks that still run.
func (f *finisher) complete(a runner.Attempt) {
	r := f.status.findLive(a)
	if r == nil || !r.isInProgress() {
		return
	}
	f.out.emit("Member 0 has succeeded; stopping member %d", r.order.GetMember())
	r.worker.handleMemberZeroSucceeded(f.settings.stopGrace())
	for local := range f.settings.ranks {
		if !r.hasResult(local) {
			f.handleResult(r, local, runner.Result{Attempt: a})
		}
	}
}

func (f *finisher) handleStored(e Stored) {
	r := f.status.findLive(e.Attempt)
	if r == nil || !r.isStoring() {
		return
	}
	r.endStore(e.Uploading)
	if r.isAborting() { // cancelled meanwhile, so its result is not reported
		f.stopper.tryRelease(r)
		return
	}
	if errors.Is(e.Err, dirtar.ErrInvalid) {
		f.stopper.failRun(r, 0, runner.Error{Class: classOutput, Message: e.Err.Error()})
		return
	}

	leak := f.leaks.afterRun(e.HeldBytes)
	retirement := cmp.Or(r.retirementReason(), leak)
	f.stopper.removeFiles(r)
	if e.Err != nil {
		f.out.emitIdle(TaskEventAlways, "Gang %s attempt %d could not store its result: %v", e.Attempt.Gang, e.Attempt.Number, e.Err)
		f.stopper.release(r, linkpb.Outcome_OUTCOME_STORE_FAILED, e.Err.Error(), retirement)
		return
	}
	result := &linkpb.Result{Gang: e.Attempt.Gang, Attempt: uint32(e.Attempt.Number), Artifact: e.Artifact, Thumbnail: e.Thumbnail}
	result.Exited = !f.settings.resident
	result.Uploading = e.Uploading
	result.IndependentFiles = e.IndependentFiles
	if r.order.GetKeepFinalCheckpoint() {
		result.FinalPart = &e.FinalPart
	}
	f.out.sendReliably(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Result{Result: result}})
	f.out.emitIdle(TaskEventIdle, "Gang %s attempt %d finished", e.Attempt.Gang, e.Attempt.Number)
	f.stopper.release(r, linkpb.Outcome_OUTCOME_SUCCEEDED, "", retirement)
}
