package scheduler

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Event is something that happened. Each is one of the types below.
type Event interface{ apply(*Engine) error }

// NodeSet: a node appeared, or what is known of it changed. What runs there is
// not ended by that: whoever sees it end says Release.
type NodeSet struct {
	Node cluster.Spec `json:"node"`
}

// NodeGone: a node is no longer part of the cluster. It is refused while
// something is held there.
type NodeGone struct {
	ID string `json:"id"`
}

// Submit: a gang waits from now on. A gang that is queued again comes with its
// old Seq.
type Submit struct {
	Gang Gang `json:"gang"`
}

// Withdraw: a gang no longer waits. What was to be stopped for it carries on.
type Withdraw struct {
	ID gang.ID `json:"id"`
}

// Adopt: an attempt was started before this engine came to be, and is not over.
type Adopt struct {
	// Gang is as it was started, its Attempt the one that holds the GPUs, and
	// its Done what it had done before.
	Gang Gang `json:"gang"`
	// Placement has no GPUs for those members of which nothing is known.
	Placement gang.Placement `json:"placement"`
	// Held are the members that have not been released.
	Held []int `json:"held,omitempty"`
	// Began is when it was started, Ready when it ran; zero where it does not yet.
	Began time.Time `json:"began,omitzero"`
	Ready time.Time `json:"ready,omitzero"`
	// Owed is as Start told it. Ending: it was ordered to stop.
	Owed   bool `json:"owed,omitempty"`
	Ending bool `json:"ending,omitempty"`
}

// Occupy: GPUs are held by what the engine knows nothing of, but for the seat
// that will be released.
type Occupy struct {
	Seat  Seat        `json:"seat"`
	Place gang.Member `json:"place"`
	// Need is what it holds beside them, where that is known.
	Need gang.Need `json:"need,omitzero"`
}

// Began: all members of an attempt run since now. Without such events the time
// that a start takes is supposed.
type Began struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
}

// Ending: an attempt was told to end, or is through, whoever wanted that: its
// GPUs should be free soon.
type Ending struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
}

// Hold: a gang that waits is held by its user, or no longer is. It keeps its
// place, and does not start while it is held.
type Hold struct {
	ID   gang.ID `json:"id"`
	Held bool    `json:"held,omitempty"`
}

// Reorder: gangs of one tenant and tier, that wait, exchange their places among
// themselves; who else waits is neither before nor behind more of them than
// before.
type Reorder []Place

// Place is that of a gang that waits.
type Place struct {
	ID  gang.ID `json:"id"`
	Seq uint64  `json:"seq"`
}

// Past: what a tenant has used before this engine came to be, decayed to now,
// in GPUs.
type Past struct {
	Tenant string  `json:"tenant"`
	GPUs   float64 `json:"gpus,omitempty"`
}

// Release: the GPUs of a seat are free. An attempt is over with its last seat.
type Release struct {
	Seat Seat `json:"seat"`
}

// Warm: the weights of a model are in the memory of a member's GPUs; the empty model
// says that none are. Without such events they stay where a gang of the model ran.
// Model is a gang.Lane.LaneKey.
type Warm struct {
	Place gang.Member `json:"place"`
	Model string      `json:"model,omitempty"`
}

// Saved: a checkpoint is whole on the nodes' disks. Without such events a gang is taken to keep
// one after each period of its run time, from the start of the attempt.
type Saved struct {
	ID      gang.ID       `json:"id"`
	Attempt int           `json:"attempt"`
	Done    time.Duration `json:"done_ns,omitempty"`
	// Cost is the expected time from an order to stop until the next checkpoint is whole on the
	// nodes' disks, and the GPUs can be released; 0 if unknown.
	Cost time.Duration `json:"cost_ns,omitempty"`
	// Upload is how long the nodes took to upload the gang's last checkpoint; 0 if unknown, or if Cost
	// includes it. A download is assumed to take as long. The event may be repeated to report it.
	Upload time.Duration `json:"upload_ns,omitempty"`
}

// CheckpointSet replaces Home, Upload and Done of a pending gang, which keeps its position. Send it
// when the upload ends, or when a node is lost and the gang falls back to an older checkpoint.
type CheckpointSet struct {
	ID     gang.ID       `json:"id"`
	Home   []string      `json:"home,omitempty"`
	Upload Upload        `json:"upload,omitempty"`
	Done   time.Duration `json:"done_ns,omitempty"`
}

// Tick: time has passed.
type Tick struct{}

// Together: all of these happened before anything was decided. What is refused
// of it is left out; the rest is taken.
type Together []Event

// Parked says that the lane on some GPUs can switch between the models of its family (gang.FamilyOfLaneKey),
// and what it holds in host RAM beside its active model. Send it after the Start or Warm event that
// made the lane known; it is ignored for other GPUs. It holds until the lane is replaced or cooled.
// Between two such events, the engine assumes that its own Start and Preload decisions take effect.
type Parked struct {
	Place gang.Member `json:"place"`
	// Models are the lane keys of the models that are ready to be woken.
	Models []string `json:"models,omitempty"`
	// Loading is the lane key of a model that is being loaded in the background.
	Loading string `json:"loading,omitempty"`
	// Slots is how many models fit beside the active one.
	Slots int `json:"slots,omitempty"`
	// NoPreload is set while the lane cannot load in the background.
	NoPreload bool `json:"no_preload,omitempty"`
}

// ModelWake replaces a model's wake time with one that was measured, as ModelLoad does for its load time.
type ModelWake struct {
	Model string        `json:"model"`
	Wake  time.Duration `json:"wake_ns,omitempty"`
}

// ModelLoad replaces a model's load time with one that was measured. Model is a gang.Spec.LoadKey, and
// need not be configured. A Load of 0 restores the configured time. The event visits every
// gang, so send it when the estimate has changed noticeably and not after every load.
type ModelLoad struct {
	Model string        `json:"model"`
	Load  time.Duration `json:"load_ns,omitempty"`
}

// MaxLearnedLoads bounds the number of models that have a measured load time.
const MaxLearnedLoads = 4096

// Unsaved calls off an optional stop, because the attempt could not save. It is neither reclaimed nor
// moved until it has run as long again, or for a minimum run after its next checkpoint.
type Unsaved struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
}

// Progress corrects a running attempt's estimate from the steps that it has reported. It has
// no effect on an attempt that is stopping.
type Progress struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
	// Remaining is the time until the attempt ends, at its current size and speed.
	Remaining time.Duration `json:"remaining_ns,omitempty"`
}
