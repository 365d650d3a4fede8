package machine

import (
	"bytes"
	"errors"
	"slices"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// ErrInput is wrapped where another try would meet the same: an input is gone, or is not
// what the gang was given.
var ErrInput = errors.New("invalid input")

var ErrPinUnusable = errors.New("the cached copy is unusable")

// ErrGPUsNotFree is wrapped if something else uses the lane's GPUs, or NVML cannot tell.
var ErrGPUsNotFree = errors.New("could not confirm that the lane's GPUs are free")

// ErrNotStarted is wrapped if a rank's program could not be started.
var ErrNotStarted = errors.New("its program is not running")

// overridesFit reports whether a lane that was opened for one run may take another. Overrides
// apply to a whole lane, which then serves no other gang until it is reset.
func overridesFit(openedFor, run *linkpb.Run) bool {
	return bytes.Equal(openedFor.GetOverrides(), run.GetOverrides()) && (len(run.GetOverrides()) == 0 || openedFor.GetGang() == run.GetGang())
}

// reportBadOverrides fails the gang for good if its own overrides kept the lane from starting.
func (m *Machine) reportBadOverrides(err error) {
	if run := m.openedFor; errors.Is(err, ErrInput) {
		m.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Error{Error: &linkpb.RunnerError{
			Gang: run.GetGang(), Attempt: run.GetAttempt(), Rank: run.GetFirstRank(),
			Class: classInput, Message: Clip(err.Error(), MaxMessageBytes),
		}}})
	}
}

func samePins(a, b *linkpb.Run) bool {
	return slices.EqualFunc(a.GetPins(), b.GetPins(), func(a, b *linkpb.Pin) bool { return a.GetDigest() == b.GetDigest() })
}

// nodeErrorClass returns the class of an error for which the node is to blame, or "".
func nodeErrorClass(err error) string {
	switch {
	case errors.Is(err, ErrPinUnusable):
		return weights.ErrorClass
	case errors.Is(err, ErrGPUsNotFree):
		return gang.ClassGPUsNotFree
	}
	return ""
}

// reportNodeError keeps the leader from blaming the gang for a lane that does not start.
func (m *Machine) reportNodeError(err error) {
	if run, class := m.openedFor, nodeErrorClass(err); class != "" {
		m.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Error{Error: &linkpb.RunnerError{
			Gang: run.GetGang(), Attempt: run.GetAttempt(), Rank: run.GetFirstRank(),
			Class: class, Retryable: true, Message: Clip(err.Error(), MaxMessageBytes),
		}}})
	}
}

// pinDiscarded closes the lane, whatever its state.
func (m *Machine) pinDiscarded(err error) {
	switch {
	case m.ending != nil:
	case m.run != nil:
		m.failRun(0, runner.Error{Class: weights.ErrorClass, Retryable: true, Message: err.Error()})
	case m.orderedSwitch() != nil:
		m.reportSwitchFailed(m.orderedSwitch(), weights.ErrorClass, err.Error(), true)
		m.fail(ending{runnerFailed: true, reason: err.Error()})
	default:
		m.reportNodeError(err)
		m.fail(ending{runnerFailed: true, reason: err.Error()})
	}
}
