package machine

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/process"
)

// The errors in events wrap these errors, so that the machine can classify them.
var (
	// ErrInput means that a retry would fail too: an input is missing, or differs from what was submitted with the gang.
	ErrInput = errors.New("invalid input")
	// ErrPinUnusable means that the node's copy of a pinned model or image cannot be used.
	ErrPinUnusable = errors.New("the cached copy is unusable")
	// ErrGPUsNotFree means that something else uses the lane's GPUs, or NVML cannot confirm that they are free.
	ErrGPUsNotFree = errors.New("could not confirm that the lane's GPUs are free")
	// ErrNotStarted means that a rank's program could not be started.
	ErrNotStarted = errors.New("its program is not running")
)

var errOtherModel = errors.New("the gang's model is not the lane's active one")

// Classes of the errors that the keeper itself detects.
const (
	classDispatch = "dispatch" // the order did not reach all ranks
	classInput    = "bad_input"
	classOutput   = "bad_output"
)

// nodeErrorClass returns the class of an error for which the node is to blame, or "".
func nodeErrorClass(err error) string {
	switch {
	case errors.Is(err, ErrPinUnusable):
		return weights.ErrorClass
	case errors.Is(err, ErrGPUsNotFree):
		return gang.ClassGPUsNotFree
	case errors.Is(err, process.ErrFileSystemHung):
		return gang.ClassMountHung
	}
	return ""
}

// runnerClass adds a prefix to a runner's error class if that class is reserved for the keeper. A runner must not use
// those classes, because their errors either consume no retry, or have their message shown to users with the viewer
// role.
func runnerClass(class string) string {
	switch class {
	case weights.ErrorClass, gang.ClassGPUsNotFree, gang.ClassMountHung, gang.ClassExit:
		return "runner_" + class
	}
	return class
}

// dispatchError classifies the error of a Dispatch.
func dispatchError(err error) runner.Error {
	e := runner.Error{Class: classDispatch, Retryable: true, Message: err.Error()}
	switch {
	case errors.Is(err, checkpoint.ErrUnusable):
		e.Class = runner.ClassBadCheckpoint
	case nodeErrorClass(err) != "":
		e.Class = nodeErrorClass(err)
	case errors.Is(err, ErrInput):
		e.Class = classInput
		e.Retryable = false
		e.ExitCode = startExitCode(err)
	}
	return e
}

// startExitCode returns the exit code that a shell uses for a program that is missing or not executable, or 0 for other errors.
func startExitCode(err error) int {
	switch {
	case !errors.Is(err, ErrNotStarted):
		return 0
	case errors.Is(err, fs.ErrPermission):
		return runner.ExitNotExecutable
	case errors.Is(err, fs.ErrNotExist):
		return runner.ExitNotFound
	}
	return 0
}

// classExitCode returns the task's exit code after an error of the given class, or 0 for the default.
func classExitCode(class string) int {
	if class == runner.ClassBadModel {
		return runner.ExitNotFound
	}
	return 0
}

func describeFailure(rank int, e runner.Error) string {
	if e.Class == gang.ClassExit { // the message is the keeper's own, and gang.WithoutQuotes must keep its exit code
		return fmt.Sprintf("rank %d %s", rank, e.Message)
	}
	return fmt.Sprintf("rank %d failed (%s): %s", rank, e.Class, e.Message)
}
