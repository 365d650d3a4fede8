package msg

import (
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

// SubmitRequest submits gangs atomically: either all are accepted or none is. Templates holds their validated
// templates, keyed by name.
//
// In this and all other requests, Reply identifies the caller, and is copied to the Answer.
type SubmitRequest struct {
	Specs     []gang.Spec
	Templates map[string]Template
	Reply     int
	// Rejected, if set, is returned as the error, unless the request repeats an accepted one.
	Rejected error
	// Archived and Unarchived are the existing gangs that Specs depend on. They show where each gang was when it was looked up.
	Archived   map[gang.ID]ganginfo.Status
	Unarchived []gang.ID
	// ResumeSources are the existing gangs that Specs resume from, archived or not.
	ResumeSources map[gang.ID]ganginfo.Status
}

// CancelRequest cancels a gang.
type CancelRequest struct {
	ID    gang.ID
	Reply int
}

// StopRequest pauses or cancels a gang after a last save.
type StopRequest struct {
	ID gang.ID
	gang.StopOptions
	By    gang.Actor
	Reply int
}

// ArrayRequest applies an action to each element of an array whose state allows it.
type ArrayRequest struct {
	ID     gang.ID
	Action gang.ArrayAction
	By     gang.Actor
	Reply  int
}

// HoldRequest holds or releases a queued gang.
type HoldRequest struct {
	ID    gang.ID
	Held  bool
	Force bool // also ends the wait for lost writers
	By    gang.Actor
	Reply int
}

// ReorderRequest moves a gang before another gang of its tenant and tier. If Before is empty, it moves the gang to
// the front or, with Last, to the back.
type ReorderRequest struct {
	ID     gang.ID
	Before gang.ID
	Last   bool
	Reply  int
}

// UpdateRequest changes a gang, or the unfinished elements of an array. Nothing changes on an error.
type UpdateRequest struct {
	ID     gang.ID
	Update gang.Update
	Reply  int
}

// RedactRequest removes the parameters, inputs, messages, result and checkpoints of a gang that has ended. Once the
// request has succeeded, this leader no longer writes them to the archive.
type RedactRequest struct {
	ID    gang.ID
	Reply int
}

// QuarantineRequest is an operator's request to exclude a GPU from scheduling.
type QuarantineRequest struct {
	UUID, Why string
	Reply     int
}

// EndQuarantineRequest releases a GPU, given by its UUID or a prefix of it.
type EndQuarantineRequest struct {
	GPU   string
	Reply int
	// CheckedSince is set if a health check makes the request. It is the start time of the quarantine that the check tested.
	CheckedSince int64
}

// HealthCheckFailed reports that the health check has rejected a quarantined GPU.
type HealthCheckFailed struct {
	UUID string
	// Since is the start time of the quarantine that the check tested.
	Since int64
	Reply int
}

// CheckRefused reports that the gang of a DueCheck could not be submitted.
type CheckRefused struct {
	UUIDs []string
	Why   string
	Reply int
}

// WindowRequest creates or replaces a maintenance window. Its nodes are given by ID or by name.
type WindowRequest struct {
	Window gang.Window
	Reply  int
}

// WindowGoneRequest cancels a maintenance window.
type WindowGoneRequest struct {
	Name  string
	Reply int
}

// TokenRequest stores a new token, and TokenGoneRequest revokes one.
type (
	TokenRequest struct {
		Record auth.Record
		Reply  int
	}
	TokenGoneRequest struct {
		ID    string
		Reply int
	}
)

// PrefetchRequest starts downloads of weights. The reply is sent once they have been started.
type PrefetchRequest struct {
	Prefetch weights.Prefetch
	Reply    int
}

// ModelsDeclared carries the model registry's state. A leader neither starts nor cancels warm-ups until it has received one.
type ModelsDeclared struct {
	catalog.Declaration
	Reply int
}

// Reconfigure replaces the parts of coordinator.Config that can change during a term.
type Reconfigure struct {
	Rules                           scheduler.Config
	Policy                          policy.Rules
	Capacity                        capacity.Config
	MaxQueue, MaxOpening            int
	ReadyTimeout, BlobOutageTimeout time.Duration
}

// Answer is the reply to a request. It holds the current statuses, or the reason why the request was refused.
type Answer struct {
	Reply    int
	Statuses []ganginfo.Status
	Err      error
}

// QueryResult carries a value that was read from a View. The leader's loop queues it behind earlier effects, so that
// a caller only sees durable state.
type QueryResult struct {
	Reply int
	Value any
}

func (ArrayRequest) input()         {}
func (SubmitRequest) input()        {}
func (CancelRequest) input()        {}
func (EndQuarantineRequest) input() {}
func (QuarantineRequest) input()    {}
func (Reconfigure) input()          {}
func (RedactRequest) input()        {}
func (HealthCheckFailed) input()    {}
func (CheckRefused) input()         {}
func (TokenRequest) input()         {}
func (TokenGoneRequest) input()     {}
func (UpdateRequest) input()        {}
func (ModelsDeclared) input()       {}
func (PrefetchRequest) input()      {}
func (WindowRequest) input()        {}
func (WindowGoneRequest) input()    {}
func (StopRequest) input()          {}
func (HoldRequest) input()          {}
func (ReorderRequest) input()       {}
func (Answer) action()              {}
func (QueryResult) action()         {}
