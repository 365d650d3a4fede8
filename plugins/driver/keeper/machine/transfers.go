package machine

import (
	"errors"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// transfers tracks the lane's prefetch, and its latest wait for storage.
//
// Before a gang runs, all of its lanes download its checkpoint and inputs concurrently. A lane stays idle meanwhile,
// and the Run order that follows finds the files in place.
type transfers struct {
	settings  *settings
	clock     *clock
	out       *outbox
	status    *status
	readiness *readiness
	parking   *parking

	prefetching *linkpb.Run // its rank numbers count processes
	wait        *linkpb.KeeperReport
}

func (t *transfers) prefetch(run *linkpb.Run) {
	if !t.status.isIdle() || t.status.isVacant() {
		return
	}
	if why := worldMismatch(run, t.settings.ranks, t.settings.gpusPerRank); why != "" {
		t.reportPrefetch(run, errors.New(why))
		return
	}
	if !t.parking.holdsModel(run) { // the checkpoint would be checked against the wrong digest
		t.reportPrefetch(run, errOtherModel)
		return
	}
	t.prefetching = toProcessRanks(run, t.settings.gpusPerRank)
	t.out.do(Prefetch(t.readiness.dispatchAction(t.prefetching)))
}

func (t *transfers) handlePrefetched(e Prefetched) {
	if e.Run == t.prefetching && !t.status.isClosing() {
		t.reportPrefetch(e.Run, e.Err)
	}
}

// reportPrefetch reports the result of a prefetch. The report needs no replay, because the leader repeats its order
// after a reconnect.
func (t *transfers) reportPrefetch(run *linkpb.Run, err error) {
	report := &linkpb.Prefetched{Gang: run.GetGang(), Attempt: run.GetAttempt()}
	if err != nil {
		report.Error = Clip(err.Error(), MaxMessageBytes)
		report.Unusable = errors.Is(err, checkpoint.ErrUnusable)
		report.Damaged = errors.Is(err, blob.ErrDamaged) || errors.Is(err, blob.ErrNotFound)
		report.BadInput = errors.Is(err, ErrInput)
	}
	t.out.send(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Prefetched{Prefetched: report}})
}

func (t *transfers) discardPrefetch() {
	if t.prefetching != nil {
		t.prefetching = nil
		t.out.do(DiscardPrefetch{})
	}
}

func (t *transfers) discardPrefetchOf(a runner.Attempt) {
	if AttemptOf(t.prefetching) == a {
		t.discardPrefetch()
	}
}

// handleRunStart hands the prefetched files over to the run.
func (t *transfers) handleRunStart() {
	t.prefetching = nil
	t.clearWait()
}

func (t *transfers) handleCheckpointProgressed() {
	run := t.prefetching
	if r := t.status.current(); r != nil {
		run = r.order
	}
	if run != nil && !t.status.isClosing() {
		progress := &linkpb.CheckpointProgress{Gang: run.GetGang(), Attempt: run.GetAttempt()}
		t.out.send(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_CheckpointProgress{CheckpointProgress: progress}})
	}
}

func (t *transfers) storeWaiting(e StoreWaiting) {
	if t.status.isClosing() {
		return
	}
	wait := &linkpb.StoreWait{Gang: e.Run.GetGang(), Attempt: e.Run.GetAttempt(), Result: e.Result, Locked: e.Locked}
	if e.Err != nil {
		wait.Error = Clip(e.Err.Error(), MaxMessageBytes)
	}
	wasWaiting := t.wait.GetStoreWait().GetError() != ""
	if e.Err != nil && !wasWaiting {
		t.out.emit("Gang %s attempt %d is waiting for %s: %v", wait.Gang, wait.Attempt, awaitedResource(e), e.Err)
	}
	t.status.restartReadyTimeout(t.clock.Now()) // the wait for storage does not count against ready_timeout
	t.wait = &linkpb.KeeperReport{Report: &linkpb.KeeperReport_StoreWait{StoreWait: wait}}
	t.out.send(t.wait)
}

func awaitedResource(e StoreWaiting) string {
	if e.Locked {
		return "its checkpoint_dir"
	}
	return "the blob store"
}

func (t *transfers) clearWait() { t.wait = nil }

func (t *transfers) replay() []*linkpb.KeeperReport {
	var reports []*linkpb.KeeperReport
	if t.wait != nil {
		reports = append(reports, t.wait)
	}
	r := t.status.current()
	ranksFinished := r != nil && !t.status.isClosing() && r.hasAllResults()
	if ranksFinished && !t.wait.GetStoreWait().GetResult() {
		// The upload may have waited for the leader, which must not apply max_run to that time.
		wait := &linkpb.StoreWait{Gang: r.order.GetGang(), Attempt: r.order.GetAttempt(), Result: true}
		reports = append(reports, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_StoreWait{StoreWait: wait}})
	}
	return reports
}
