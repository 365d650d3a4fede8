package scheduler

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/explain"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Callers import only this package. The packages below it define and document the names in this file.

// Configuration types, and the types that events carry.
type (
	Config       = contract.Config
	Tier         = contract.Tier
	Tenant       = contract.Tenant
	Organization = contract.Organization
	Model        = contract.Model
	Reclaim      = contract.Reclaim
	Policy       = contract.Policy
	Gang         = contract.Gang
	Seat         = contract.Seat
	Window       = contract.Window
	Upload       = contract.Upload
)

// The states of a pending gang's checkpoint.
const (
	UploadDone    = contract.UploadDone
	UploadAtHome  = contract.UploadAtHome
	UploadAwaited = contract.UploadAwaited
)

// TrialRun is how long a gang may run on borrowed GPUs without an estimate from its owner.
const TrialRun = contract.TrialRun

// The values of Config.Reclaim, which selects the gangs that fair share may preempt.
const (
	ReclaimNone           = contract.ReclaimNone
	ReclaimCheckpointed   = contract.ReclaimCheckpointed
	ReclaimCheckpointable = contract.ReclaimCheckpointable
)

// Decision types.
type (
	Decision = contract.Decision
	Start    = contract.Start
	Stop     = contract.Stop
	CallOff  = contract.CallOff
	Wait     = contract.Wait
	Reserve  = contract.Reserve
	Preload  = contract.Preload
	Cause    = contract.Cause
	Mode     = contract.Mode
)

// The causes and modes of a stop.
const (
	Preempted  = contract.Preempted
	Resized    = contract.Resized
	Moved      = contract.Moved
	Drained    = contract.Drained
	Maintained = contract.Maintained
	Reserved   = contract.Reserved
	Spot       = contract.Spot
	Graceful   = contract.Graceful
	Hard       = contract.Hard
)

// Query result types.
type (
	Counts      = state.Counts
	Explainer   = explain.Explainer
	Newcomer    = explain.Newcomer
	AccountName = explain.AccountName
	Rival       = explain.Rival
	Occupant    = explain.Occupant
)

// Errors for events that name an unknown object or add an object that already exists.
var (
	ErrUnknown = state.ErrUnknown
	ErrPresent = state.ErrPresent
)

// AwaitsRecovery is the suffix of the wait reason of a gang that would not fit on the usable nodes even if they were idle.
const AwaitsRecovery = shape.AwaitsRecovery

// AssumedWake returns the wake time to assume for a model with the given load and wake times. wake is 0 if unknown.
func AssumedWake(load, wake time.Duration) time.Duration { return shape.AssumedWake(load, wake) }
