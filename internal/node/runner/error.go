package runner

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// Exit codes for a program that could not be started. They follow the shell convention.
const (
	ExitNotExecutable = 126
	ExitNotFound      = 127
)

// The error classes that gangd defines. Programs can add their own.
const (
	ClassCancelled = "cancelled" // the keeper cancelled the attempt
	ClassDraining  = "draining"  // the order reached a runner that is shutting down
	ClassBusy      = "busy"      // the order arrived while one run was active and another was queued
	ClassLoad      = "load"      // the weights could not be loaded
	ClassInternal  = "internal"  // the program returned an error without a class

	// ClassBadModel replaces ClassLoad if the model is missing or invalid, so that loading it again on this node
	// cannot help. gangd treats it like a missing program.
	ClassBadModel = "bad_model"

	// ClassPeerLost is reported by a program if another rank is gone, and this rank is not to blame. gangd looks for
	// the rank that failed first.
	ClassPeerLost = "peer_lost"

	// ClassBadCheckpoint means that the checkpoint to resume from is unusable. gangd tries it on another node, and
	// then falls back to the previous checkpoint.
	ClassBadCheckpoint = "bad_checkpoint"

	// ClassAmbiguousResume is a keeper's warning that ranks may have resumed with each other's state.
	ClassAmbiguousResume = "ambiguous_resume"

	// ClassInputIgnored is a program's warning that a param or an input had no effect. The client sees its message.
	ClassInputIgnored = "input_ignored"

	// ClassCorrupt is reported by a program if a rank computed a wrong result without any device error. Error.Rank
	// identifies that rank, if it is not the reporting one.
	ClassCorrupt = "corrupt"

	// ClassNotFinite is reported by a program if a rank has NaN or infinite values. gangd uses the step reports to
	// find which rank had them first. The cause may be the program itself.
	ClassNotFinite = "not_finite"

	// ClassDisputed is reported by a program if this rank and Error.Rank computed different results, and it is
	// unknown which of them is wrong.
	ClassDisputed = "disputed"
)

// Error describes a program's failure, with the details that the scheduler needs.
type Error struct {
	Class     string `json:"class"`     // a machine-readable code, such as "peer_lost"
	Retryable bool   `json:"retryable"` // another attempt may succeed
	Message   string `json:"message"`   // human-readable

	// Rank is the global rank that is to blame, if it is not the reporting rank.
	Rank *int `json:"rank,omitempty"`

	// GoodStep, for ClassCorrupt and ClassDisputed, is the last step after which the state is known to be correct. A
	// gang must not resume from a checkpoint of a later step.
	GoodStep int `json:"good_step,omitempty"`

	// ExitCode is set by the keeper if the error is a program's exit. It is not part of the runner protocol.
	ExitCode int `json:"-"`
}

func (e *Error) Error() string { return fmt.Sprintf("%s: %s", e.Class, e.Message) }

// IsRefusal reports whether the error blames the gang's request, as "bad_params" does, rather than the process or its
// GPU. Unknown classes do not count, because they may describe a broken process.
func (e *Error) IsRefusal() bool {
	return !e.Retryable && strings.HasPrefix(e.Class, "bad_") && e.Class != ClassBadModel
}

// ErrCancelled is the cause of a Run's context when the keeper cancelled its attempt.
var ErrCancelled = errors.New("cancelled by the keeper")

// classify converts the error of a run, whose context is ctx, to the Error to report.
func classify(ctx context.Context, err error) Error {
	if errors.Is(context.Cause(ctx), ErrCancelled) {
		return Error{Class: ClassCancelled, Message: ErrCancelled.Error()}
	}
	return toError(err, ClassInternal)
}

func toError(err error, class string) Error {
	var e *Error
	if errors.As(err, &e) && e.Class != "" {
		return Error{Class: e.Class, Retryable: e.Retryable, Message: clip(e.Message), Rank: e.Rank, GoodStep: e.GoodStep}
	}
	return Error{Class: class, Message: clip(err.Error())}
}

// clip truncates a message so that it fits in a line, even if every byte has to be escaped.
func clip(message string) string {
	const limit = 16 << 10
	if len(message) <= limit {
		return message
	}
	return message[:limit] + " [cut]"
}
