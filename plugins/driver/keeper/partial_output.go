package keeper

import (
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// keepPartialOutput spools the output of a run that actions end without success, and notes that in
// the report. It must precede the actions, which delete the run's files.
func (k *keeper) keepPartialOutput(actions []machine.Action) {
	for _, a := range actions {
		report, _ := a.(machine.Report)
		ended := report.GetEnded()
		if ended == nil {
			continue
		}
		var err error
		switch {
		case ended.GetOutcome() == linkpb.Outcome_OUTCOME_SUCCEEDED:
			err = spool.Unregister(k.cfg.AllocDir)
		case restartsAfter(ended, k.lastCancel):
			ended.PartialOutput, err = spool.KeepForRestart(k.cfg.AllocDir, k.dir)
		default:
			ended.PartialOutput, err = spool.Keep(k.cfg.AllocDir, k.dir)
		}
		if err != nil {
			k.output.warn("failed to keep partial output: " + err.Error())
		}
	}
}

// restartsAfter reports whether a gang is known to have another attempt after this end. cancel may be nil.
func restartsAfter(ended *linkpb.Ended, cancel *linkpb.Cancel) bool {
	switch ended.GetOutcome() {
	case linkpb.Outcome_OUTCOME_YIELDED, linkpb.Outcome_OUTCOME_TASK_STOPPED, linkpb.Outcome_OUTCOME_LEASE_EXPIRED:
		return true
	}
	return cancel.GetRestarts() && cancel.GetGang() == ended.GetGang() && cancel.GetAttempt() == ended.GetAttempt()
}
