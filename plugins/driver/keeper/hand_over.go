package keeper

import (
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/checkpoints"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// handOverSuccess moves the files of a program that has succeeded to the node's spool. If the program ran independently
// of the other members, it also returns the fingerprints of its files.
func (k *keeper) handOverSuccess(run *linkpb.Run) (spool.Kept, []*linkpb.FileFingerprint, error) {
	k.handOverMu.Lock()
	defer k.handOverMu.Unlock()
	outcome := spool.Outcome{Succeeded: true, DiscardCheckpoint: !run.GetKeepFinalCheckpoint()}
	if err := k.checkpoints.MoveDirsToTaskDir(); err != nil {
		k.log.Warn("failed to move the checkpoint directories back into the lane", "error", err)
	}
	if err := spool.ResolveLinks(k.cfg.AllocDir); err != nil {
		k.log.Warn("failed to follow the links in the output", "error", err)
	}
	if run.GetKeepFinalCheckpoint() {
		var err error
		outcome.Final, err = k.checkpoints.PlanFinal()
		outcome.DiscardCheckpoint = outcome.Final == nil && err == nil
		if err != nil {
			k.output.warn(fmt.Sprintf("%s is kept as output, and not as a final checkpoint: %v", checkpoints.EnvDir, err))
		}
	}
	independent := k.independence.Files()
	kept, err := spool.Keep(k.cfg.AllocDir, k.dir, outcome)
	return kept, independent, err
}

// handOver moves the files of a run to the node's spool if the actions end that run, and records this in the run's
// report. It must be called before the actions are performed, because they delete the run's files.
func (k *keeper) handOver(actions []machine.Action) {
	ended := endedReport(actions)
	if ended == nil {
		return
	}
	k.handOverMu.Lock()
	defer k.handOverMu.Unlock()
	if ended.GetOutcome() == linkpb.Outcome_OUTCOME_SUCCEEDED { // the run's result is already stored, or was already moved to the spool
		if err := spool.Unregister(k.cfg.AllocDir); err != nil {
			k.log.Warn("failed to forget a finished run", "error", err)
		}
		return
	}
	returnErr := k.checkpoints.MoveDirsToTaskDir()
	if err := k.checkpoints.PrepareForResume(); err != nil {
		k.log.Warn("failed to keep a local copy of the checkpoint", "error", err)
	}
	kept, err := spool.KeepUnfinished(k.cfg.AllocDir, k.dir, restartsAfter(ended, k.lastCancel))
	ended.Uploading = ended.Uploading || kept.Files
	if err := errors.Join(returnErr, err); err != nil {
		k.output.warn("failed to keep the run's files: " + err.Error())
	}
}

func endedReport(actions []machine.Action) *linkpb.Ended {
	for _, a := range actions {
		if report, _ := a.(machine.Report); report.GetEnded() != nil {
			return report.GetEnded()
		}
	}
	return nil
}

// restartsAfter reports whether a gang is known to have another attempt after this end. cancel may be nil.
func restartsAfter(ended *linkpb.Ended, cancel *linkpb.Cancel) bool {
	switch ended.GetOutcome() {
	case linkpb.Outcome_OUTCOME_YIELDED, linkpb.Outcome_OUTCOME_TASK_STOPPED, linkpb.Outcome_OUTCOME_LEASE_EXPIRED:
		return true
	}
	return cancel.GetRestarts() && cancel.GetGang() == ended.GetGang() && cancel.GetAttempt() == ended.GetAttempt()
}

// recordExit writes the outcome of an ordinary program's run to the node's disk, in case this keeper never reaches the leader.
func (k *keeper) recordExit(now time.Time, actions []machine.Action) {
	if k.cfg.Resident() {
		return
	}
	for _, a := range actions {
		report, _ := a.(machine.Report)
		if failed := report.GetError() != nil || report.GetRankExit() != nil; failed && k.failedMillis == 0 {
			k.failedMillis = now.UnixMilli()
		}
	}
	if endedReport(actions) == nil {
		return
	}
	exit := &linkpb.RecordedExit{Lane: k.cfg.Lane, Allocation: k.cfg.AllocID, Reports: k.machine.Outcome(), FailedMillis: k.failedMillis}
	k.failedMillis = 0
	if err := spool.RecordExit(k.cfg.AllocDir, k.dir, k.cfg.UUIDs(), exit); err != nil {
		k.log.Warn("failed to record the program's exit", "error", err)
	}
}
