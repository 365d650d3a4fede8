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
		switch ended.GetOutcome() {
		case linkpb.Outcome_OUTCOME_SUCCEEDED:
			err = spool.Unregister(k.cfg.AllocDir)
		case linkpb.Outcome_OUTCOME_YIELDED:
			ended.PartialOutput, err = spool.KeepAfterYield(k.cfg.AllocDir, k.dir)
		default:
			ended.PartialOutput, err = spool.Keep(k.cfg.AllocDir, k.dir)
		}
		if err != nil {
			k.output.warn("failed to keep partial output: " + err.Error())
		}
	}
}
