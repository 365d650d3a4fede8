package outcomes

import (
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

// Ending describes a gang that has just ended.
type Ending struct {
	Record gang.Record
	Spec   *gang.Spec
	// Refused means that the runner rejected the gang's request as invalid.
	Refused bool
	// Ordinary means that the program reports no steps. Otherwise, Steps is how many the gang completed, or 0 if this
	// leader has seen none.
	Ordinary bool
	Steps    int
	// Disturbed means that the run time includes other work, such as restoring a checkpoint.
	Disturbed bool
}

// results returns what the gang adds to the results of its version.
func (e Ending) results() catalog.Results {
	if e.Record.State != gang.Succeeded {
		return catalog.Results{Failed: map[string]int64{e.cause(): 1}}
	}
	results := catalog.Results{Succeeded: 1}
	gpuMillis := e.Record.RunMillis * int64(e.Record.Size())
	switch {
	case e.Record.Attempt > 1 || e.Disturbed: // the time says little about the version
	case e.Ordinary:
		results.Runs = catalog.Timing{Work: 1, GPUMillis: gpuMillis}
	case e.Steps > 0:
		results.Steps = catalog.Timing{Work: float64(e.Steps), GPUMillis: gpuMillis}
	}
	return results
}

// cause returns why the gang failed. Only its last attempt matters.
func (e Ending) cause() string {
	last := e.Record.EndedAttempt()
	switch {
	case last == nil:
		return catalog.CauseNotStarted
	case last.Party != gang.PartyGang:
		return catalog.CauseInfrastructure
	case e.Refused:
		return catalog.CauseInvalidRequest
	case last.Started == 0:
		return catalog.CauseLoadFailed
	case e.Spec.MaxRun > 0 && e.Record.RunMillis >= e.Spec.MaxRun.Milliseconds():
		return catalog.CauseTimeLimit
	case last.Failure == string(failure.RanksStalled) || last.Failure == string(failure.GPUsIdle):
		return catalog.CauseStalled
	}
	return catalog.CauseProgramFailed
}
