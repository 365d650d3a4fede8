package contract

import (
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// Decision is an output of the engine: one of the types below. Recordings store decisions by their Go type names, so
// those names must not change.
type Decision interface{ decision() }

// Start orders a gang to run on a placement. The engine has already allocated the GPUs.
type Start struct {
	ID        gang.ID        `json:"id"`
	Attempt   int            `json:"attempt"`
	Placement gang.Placement `json:"placement"`
	// GPUs is the size at which the gang runs.
	GPUs int `json:"gpus,omitempty"`
	// Warm counts the members that find their model's weights in GPU memory.
	Warm int           `json:"warm,omitempty"`
	Done time.Duration `json:"done_ns,omitempty"`
	// Owed is set if the gang starts under a min_share or within a guarantee. That share or guarantee protects the gang
	// only while the gang stays within it.
	Owed bool `json:"owed,omitempty"`
	// Rankings has an entry for each member if any of them switches a lane's model. The entry of such
	// a member lists the lane keys of the lane's other models, most valuable first.
	Rankings [][]string `json:"rankings,omitempty"`
}

// Cause is the reason that the engine stops an attempt.
type Cause string

// The causes of a stop.
const (
	Preempted  Cause = "preempted"
	Resized    Cause = "resized"
	Moved      Cause = "moved"
	Drained    Cause = "drained"
	Maintained Cause = "maintenance"
	Reserved   Cause = "reserved" // a window reserves the nodes for other tenants
	Spot       Cause = "spot"
)

// Evacuates reports whether the stop takes a gang off a node that may go away. Such an attempt keeps its GPUs until
// its checkpoint is uploaded.
func (c Cause) Evacuates() bool { return c == Drained || c == Maintained || c == Spot }

// Mode is the way in which an attempt is stopped.
type Mode string

// A graceful stop pauses the attempt immediately, takes a checkpoint, and then ends the attempt. A hard stop ends it
// immediately, and loses the work since the last checkpoint.
const (
	Graceful Mode = "graceful"
	Hard     Mode = "hard"
)

// Stop orders a running attempt to end. Once it has ended, the caller releases its seats and resubmits the gang in
// one Together event.
type Stop struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
	Cause   Cause   `json:"cause,omitempty"`
	Mode    Mode    `json:"mode,omitempty"`
	// For names the preemptor.
	For gang.ID `json:"for,omitempty"`
	// To is the size after a resize or a move, in GPUs.
	To int `json:"to,omitempty"`
	// Optional is set if the run should rather continue than lose unsaved work. A move, a reclaim for fair share and
	// the return of a loan can be optional.
	Optional bool `json:"optional,omitempty"`
	// OnLoan is set if the attempt ran on GPUs that it had borrowed from a pending gang, and the loan is due.
	OnLoan bool `json:"on_loan,omitempty"`
	// Trial is set if that loan was a trial run (TrialRun). The gang that For names then need not start at once.
	Trial bool `json:"trial,omitempty"`
	// ByWindow is set if the attempt ran on nodes that a window reserves for the preemptor's tenant.
	ByWindow bool `json:"by_window,omitempty"`
	// By is the end of the grace period.
	By time.Time `json:"by,omitzero"`
}

// Displaces reports whether the stop takes the GPUs away for another gang or tenant.
func (s *Stop) Displaces() bool { return s != nil && (s.For != "" || s.Cause == Reserved) }

// CallOff cancels a Stop. The attempt, which has not ended yet, continues to run.
type CallOff struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
}

// Wait reports that the wait code of pending gangs has changed.
type Wait struct {
	IDs  []gang.ID       `json:"ids,omitempty"`
	Code client.WaitCode `json:"code,omitempty"`
	// For is the gang that blocks them, if the code refers to one.
	For gang.ID `json:"for,omitempty"`
}

// Reserve reports a gang's new or changed reservation. If the start moved later, MovedBy is the cause: "order",
// "overrun" or "capacity".
type Reserve struct {
	ID      gang.ID   `json:"id"`
	Start   time.Time `json:"start,omitzero"`
	MovedBy string    `json:"moved_by,omitempty"`
}

// Preload orders a lane, busy or idle, to load a model into host RAM in the background.
type Preload struct {
	Place gang.Member `json:"place"`
	// Model is a lane key of the lane's family. The node has the model's weights on disk.
	Model string `json:"model"`
	// Evict is the lane key of the parked model to evict, or empty if a slot is free.
	Evict string `json:"evict,omitempty"`
}

func (Start) decision()   {}
func (Stop) decision()    {}
func (CallOff) decision() {}
func (Wait) decision()    {}
func (Reserve) decision() {}

func (Preload) decision() {}
