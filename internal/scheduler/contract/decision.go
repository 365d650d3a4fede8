package contract

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Decision is a conclusion of the engine. Each is one of the types below.
type Decision interface{ decision() }

// Start: the gang runs on this placement; its GPUs are taken.
type Start struct {
	ID        gang.ID        `json:"id"`
	Attempt   int            `json:"attempt"`
	Placement gang.Placement `json:"placement"`
	// GPUs is the size at which it runs.
	GPUs int `json:"gpus,omitempty"`
	// Warm counts the members that find their model's weights in GPU memory.
	Warm int           `json:"warm,omitempty"`
	Done time.Duration `json:"done_ns,omitempty"`
	// Owed: it starts under a min_share or within a guarantee, which protects it
	// only for as long as that holds.
	Owed bool `json:"owed,omitempty"`
	// Rankings has an entry for each member if any of them switches a lane's model. The entry of such
	// a member lists the lane keys of the lane's other models, most valuable first.
	Rankings [][]string `json:"rankings,omitempty"`
}

// Cause says why the engine ends an attempt.
type Cause string

// The causes.
const (
	Preempted  Cause = "preempted"
	Resized    Cause = "resized"
	Moved      Cause = "moved"
	Drained    Cause = "drained"
	Maintained Cause = "maintenance"
	Spot       Cause = "spot"
)

// Evacuates reports whether a stop leaves a node that may go away. Such an attempt keeps its GPUs
// until its checkpoint is uploaded.
func (c Cause) Evacuates() bool { return c == Drained || c == Maintained || c == Spot }

// Mode says how an attempt ends.
type Mode string

// The modes: a graceful stop has the run stand still at once, checkpoint, and
// end; a hard one ends it at once, and what ran since the last checkpoint is
// lost.
const (
	Graceful Mode = "graceful"
	Hard     Mode = "hard"
)

// Stop orders a running attempt to end. When it has, its seats are released
// and the gang is submitted again, together.
type Stop struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
	Cause   Cause   `json:"cause,omitempty"`
	Mode    Mode    `json:"mode,omitempty"`
	// For names the preemptor.
	For gang.ID `json:"for,omitempty"`
	// To is the size after a resize or a move, in GPUs.
	To int `json:"to,omitempty"`
	// Optional is set for a move, a reclaim for fair share or the return of a loan, if that is not worth losing unsaved work.
	Optional bool `json:"optional,omitempty"`
	// OnLoan is set if the attempt backfilled or took a turn, and its time is up.
	OnLoan bool `json:"on_loan,omitempty"`
	// By is the end of the grace.
	By time.Time `json:"by,omitzero"`
}

// CallOff: an attempt that was ordered to stop, and has not, carries on.
type CallOff struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
}

// Wait: gangs wait, and the code why is another than before.
type Wait struct {
	IDs  []gang.ID `json:"ids,omitempty"`
	Code gang.Code `json:"code,omitempty"`
	// For names who is ahead, where the code is about that.
	For gang.ID `json:"for,omitempty"`
}

// Reserve: the gang holds a reservation. It is told when that is new or has
// changed, and where it moved later, by what: order, overrun or capacity.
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
	// Evict is the lane key of the parked model that makes room, or empty if a slot is free.
	Evict string `json:"evict,omitempty"`
}

func (Start) decision()   {}
func (Stop) decision()    {}
func (CallOff) decision() {}
func (Wait) decision()    {}
func (Reserve) decision() {}

func (Preload) decision() {}
