package machine

import (
	"errors"
	"fmt"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// readyTimeoutHint is appended to the reason why a lane that was not ready in time closes.
const readyTimeoutHint = "increase ready_timeout in the template's config if the weights take longer to load"

// loader moves a lane from the loading state to idle, or fails it.
type loader struct {
	settings  *settings
	clock     *clock
	out       *outbox
	status    *status
	readiness *readiness
	parking   *parking
	closer    *closer
}

func (l *loader) handlePrepared(err error) {
	switch {
	case l.status.isClosing():
	case err != nil:
		l.handleStartFailed(err)
	case !l.settings.resident:
		l.readiness.clearModel()
		l.becomeIdle()
		l.out.emitIdle(TaskEventIdle, "Lane ready: its GPUs are free")
	}
}

func (l *loader) handleStartFailed(err error) {
	l.reportNodeError(err)
	if errors.Is(err, ErrInput) { // the gang's own overrides are at fault, so it is not retried
		l.reportStartError(classInput, false, err)
	}
	l.closer.fail(closeDetails{cause: closedByRunner, reason: err.Error(), exit: lane.Exit{Code: startExitCode(err)}})
}

// reportNodeError reports err if the node is to blame for it, so that the leader does not blame the gang for a lane
// that fails to start.
func (l *loader) reportNodeError(err error) {
	if class := nodeErrorClass(err); class != "" {
		l.reportStartError(class, true, err)
	}
}

func (l *loader) reportStartError(class string, retryable bool, err error) {
	run := l.status.preparedFor()
	report := &linkpb.RunnerError{
		Gang:      run.GetGang(),
		Attempt:   run.GetAttempt(),
		Rank:      run.GetFirstRank(),
		Class:     class,
		Retryable: retryable,
		Message:   Clip(err.Error(), MaxMessageBytes),
		ExitCode:  int32(startExitCode(err)),
	}
	l.out.sendReliably(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Error{Error: report}})
}

// handleRankReady handles the Ready message of a rank that does not park models.
func (l *loader) handleRankReady(local int, msg runner.Ready) {
	if !l.status.isLoading() {
		return
	}
	if l.acceptReady(local, msg) && len(l.readiness.missingRanks()) == 0 {
		l.handleRunnerReady()
	}
}

// acceptReady records that a rank is ready. If the ranks have different weights, it closes the lane and returns false.
func (l *loader) acceptReady(local int, msg runner.Ready) bool {
	err := l.readiness.accept(local, msg)
	if err != nil {
		l.closer.failRunner(err.Error())
	}
	return err == nil
}

func (l *loader) handleRunnerReady() {
	ranks := fmt.Sprintf("%d ranks", l.settings.ranks)
	if l.settings.ranks == 1 {
		ranks = "1 rank"
	}
	l.becomeIdle()
	l.out.emitIdle(TaskEventAlways, "Runner ready: %s in %.1f s", ranks, l.status.loadTime(l.clock.Now()).Seconds())
}

func (l *loader) becomeIdle() {
	l.status.setIdle()
	l.out.send(l.readyReport())
}

func (l *loader) readyReport() *linkpb.KeeperReport {
	ready := &linkpb.LaneReady{
		ModelDigest: Clip(l.readiness.modelDigest(), MaxNameBytes),
		Model:       l.parking.latestReport().GetParking().GetModel(),
	}
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Ready{Ready: ready}}
}

// handleRunnerFailed handles a rank's error that names no attempt.
func (l *loader) handleRunnerFailed(local int, e runner.Error) {
	end := closeDetails{
		outcome: linkpb.Outcome_OUTCOME_ERROR,
		reason:  describeFailure(local, e),
		exit:    lane.Exit{Code: classExitCode(e.Class)},
	}
	if l.status.current() == nil {
		end.cause = closedByRunner
	}
	l.closer.fail(end)
}

// handleWeightsLost closes a lane that has no run, after its cached files were found damaged.
func (l *loader) handleWeightsLost(err error) {
	if sw, switching := l.parking.orderedSwitch(); switching {
		l.parking.reportSwitchFailed(sw.For, weights.ErrorClass, err.Error(), true)
	} else {
		l.reportNodeError(err)
	}
	l.closer.failRunner(err.Error())
}

func (l *loader) timedOut() {
	limit := l.settings.readyTimeout
	if sw, switching := l.parking.orderedSwitch(); switching {
		l.closer.failRunner(fmt.Sprintf("model %s was not ready after %v; %s", sw.Key.Ref, limit, readyTimeoutHint))
		return
	}
	l.closer.failRunner(fmt.Sprintf("the runner was not ready after %v: ranks %v are missing; %s", limit, l.readiness.missingRanks(), readyTimeoutHint))
}
