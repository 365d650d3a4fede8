package runner

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// What a program's process exits with that could not be run, as shells have it.
const (
	ExitNotExecutable = 126
	ExitNotFound      = 127
)

// Classes of errors that this package gives itself. Programs add their own.
const (
	ClassCancelled = "cancelled" // the keeper cancelled the attempt
	ClassDraining  = "draining"  // the order came to a runner that is about to end
	ClassBusy      = "busy"      // the order came while one runs and another one is announced
	ClassLoad      = "load"      // the weights could not be loaded
	ClassInternal  = "internal"  // the program gave an error without a class

	// ClassBadModel says, in place of ClassLoad, that the model is missing or invalid, so that loading it again on this
	// node cannot help. gangd treats it like a missing program.
	ClassBadModel = "bad_model"

	// ClassPeerLost is for programs: another rank is gone, and this one is not
	// to blame. gangd looks for the one that is.
	ClassPeerLost = "peer_lost"

	// ClassBadCheckpoint says that the checkpoint to resume from cannot be used. gangd tries it on another node, and then the one before it.
	ClassBadCheckpoint = "bad_checkpoint"

	// ClassAmbiguousResume is a keeper's warning that ranks may have resumed with each other's state.
	ClassAmbiguousResume = "ambiguous_resume"

	// ClassInputIgnored is a program's warning that a param or an input had no effect. The client sees its message.
	ClassInputIgnored = "input_ignored"

	// ClassCorrupt is for programs: a rank computed another result than it should have, without any error of its device.
	// Error.Rank says which one, if it is not the one that reports.
	ClassCorrupt = "corrupt"

	// ClassNotFinite is for programs: a rank has numbers that are not finite. gangd knows whose went first from the
	// reports of the steps, and it may be the program itself that is wrong.
	ClassNotFinite = "not_finite"

	// ClassDisputed is for programs: this rank and Error.Rank computed different results, and nobody could tell which of
	// them is wrong.
	ClassDisputed = "disputed"
)

// Error is a program's failure with what the scheduler has to know about it.
type Error struct {
	Class     string `json:"class"`     // one word for machines, as "peer_lost"
	Retryable bool   `json:"retryable"` // another attempt may succeed
	Message   string `json:"message"`   // for people

	// Rank is the global rank that is to blame, where that is another one than the rank that reports.
	Rank *int `json:"rank,omitempty"`

	// GoodStep, for ClassCorrupt and ClassDisputed, is the newest step after which the state is known to have been right:
	// a checkpoint of a later one must not be resumed from.
	GoodStep int `json:"good_step,omitempty"`

	// ExitCode is set by the keeper if the error is a program's exit. It is not part of the runner protocol.
	ExitCode int `json:"-"`
}

func (e *Error) Error() string { return fmt.Sprintf("%s: %s", e.Class, e.Message) }

// IsRefusal reports whether the error blames the gang's request, as "bad_params" does, and so says nothing against the
// process or its GPU. Unknown classes do not count, because they may describe a broken process.
func (e *Error) IsRefusal() bool {
	return !e.Retryable && strings.HasPrefix(e.Class, "bad_") && e.Class != ClassBadModel
}

// ErrCancelled is the cause of a Run's context when the keeper cancelled its attempt.
var ErrCancelled = errors.New("cancelled by the keeper")

// classify finds what to report for an error of a run whose context is ctx.
func classify(ctx context.Context, err error) Error {
	if errors.Is(context.Cause(ctx), ErrCancelled) {
		return Error{Class: ClassCancelled, Message: ErrCancelled.Error()}
	}
	return typed(err, ClassInternal)
}

func typed(err error, class string) Error {
	var e *Error
	if errors.As(err, &e) && e.Class != "" {
		return Error{Class: e.Class, Retryable: e.Retryable, Message: clip(e.Message), Rank: e.Rank, GoodStep: e.GoodStep}
	}
	return Error{Class: class, Message: clip(err.Error())}
}

// clip keeps a message well inside a line, even when every byte of it has to be escaped.
func clip(message string) string {
	const limit = 16 << 10
	if len(message) <= limit {
		return message
	}
	return message[:limit] + " [cut]"
}
