package scheduler

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Event is an input to the engine. Recordings store events by their Go type names, so those names must not change.
type Event interface{ apply(*Engine) error }

// NodeSet adds a node or updates its observed state. It does not free the GPUs of members on the node: the caller
// sends Release when it sees them exit.
type NodeSet struct {
	Node cluster.Spec `json:"node"`
}

// NodeGone removes a node from the cluster. It is refused while any of the node's GPUs are allocated.
type NodeGone struct {
	ID string `json:"id"`
}

// Submit adds a gang to the queue. A requeued gang is submitted with its original Seq.
type Submit struct {
	Gang Gang `json:"gang"`
}

// Withdraw removes a pending gang from the queue. Victims that are still saving for it continue to run.
type Withdraw struct {
	ID gang.ID `json:"id"`
}

// Adopt registers a running attempt that was started before this engine was created, such as by an earlier leader.
type Adopt struct {
	// Gang is the gang as it was started. Its Attempt is the attempt that holds the GPUs, and its Done is the
	// progress made before that attempt.
	Gang Gang `json:"gang"`
	// Placement has an entry for each member. The entry of a member whose location is unknown has no GPUs.
	Placement gang.Placement `json:"placement"`
	// Held lists the indexes of the members that have not released their GPUs.
	Held []int `json:"held,omitempty"`
	// Began is when the attempt was started. Ready is when it took its first step, or zero if it has not yet.
	Began time.Time `json:"began,omitzero"`
	Ready time.Time `json:"ready,omitzero"`
	// Owed is the value that Start.Owed had when the attempt started. Ending is set if the attempt was ordered to stop.
	Owed   bool `json:"owed,omitempty"`
	Ending bool `json:"ending,omitempty"`
}

// Occupy marks GPUs as held by a member of an unknown gang. The engine knows only the member's Seat. A later Release
// with that Seat frees the GPUs.
type Occupy struct {
	Seat  Seat        `json:"seat"`
	Place gang.Member `json:"place"`
	// Need is the CPU and memory that the member holds, if known.
	Need gang.Need `json:"need,omitzero"`
}

// Began reports that all members of an attempt are running. Without this event, the engine estimates the startup time.
type Began struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
}

// Ending reports that an attempt has finished or was ordered to stop, for any reason, so its GPUs should be free soon.
type Ending struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
}

// Hold holds or releases a pending gang at its user's request. A held gang keeps its queue position but does not start.
type Hold struct {
	ID   gang.ID `json:"id"`
	Held bool    `json:"held,omitempty"`
}

// Reorder permutes the queue positions of pending gangs that have the same tenant and tier. The positions of all
// other gangs are unchanged.
type Reorder []Place

// Place assigns a queue position (Gang.Seq) to a pending gang.
type Place struct {
	ID  gang.ID `json:"id"`
	Seq uint64  `json:"seq"`
}

// Past sets the usage that a tenant had before this engine was created. GPUs is that usage, already decayed to the
// time of the event.
type Past struct {
	Tenant string  `json:"tenant"`
	GPUs   float64 `json:"gpus,omitempty"`
}

// Release frees the GPUs of a seat. An attempt ends when its last seat is released.
type Release struct {
	Seat Seat `json:"seat"`
}

// Warm reports that a model's weights are loaded on a member's GPUs. Model is a gang.Lane.LaneKey, or empty if no
// weights are loaded. Without this event, the engine assumes that weights stay on the GPUs where their gang ran.
type Warm struct {
	Place gang.Member `json:"place"`
	Model string      `json:"model,omitempty"`
}

// Saved reports that a checkpoint is complete on the nodes' disks. Without this event, the engine assumes that a gang
// saves once per checkpoint interval, counted from the start of the attempt.
type Saved struct {
	ID      gang.ID       `json:"id"`
	Attempt int           `json:"attempt"`
	Done    time.Duration `json:"done_ns,omitempty"`
	// Cost is the expected time from a stop order until the next checkpoint is complete on the nodes' disks and the
	// GPUs can be released. It is 0 if unknown.
	Cost time.Duration `json:"cost_ns,omitempty"`
	// Upload is how long the nodes took to upload the gang's last checkpoint. It is 0 if that time is unknown, or if
	// Cost includes it. The engine assumes that a download takes as long. The caller may repeat the event to report
	// this time.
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

// Tick advances the engine's clock and changes nothing else.
type Tick struct{}

// Together is a batch of events that are all applied before the engine decides. If one event is refused, the others
// still apply.
type Together []Event

// Parked reports that the lane on the given GPUs can switch between the models of its family (gang.FamilyOfLaneKey),
// and lists the inactive models in its host RAM. Send it after the Start or Warm that introduced the lane; it is
// ignored for GPUs without a lane. The report is valid until the lane is replaced or its weights are unloaded.
// Between two reports, the engine assumes that its own Start and Preload decisions take effect.
type Parked struct {
	Place gang.Member `json:"place"`
	// Models are the lane keys of the models that are ready to be woken.
	Models []string `json:"models,omitempty"`
	// Loading is the lane key of a model that is being loaded in the background.
	Loading string `json:"loading,omitempty"`
	// Slots is the number of models that fit in host RAM in addition to the active one.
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

// MaxLearnedLoads limits the number of models that have a measured load time.
const MaxLearnedLoads = 4096

// Unsaved cancels an optional stop (Stop.Optional) because the attempt failed to save. The engine then neither
// reclaims nor moves the attempt until its run time has doubled. If the attempt saves a checkpoint before then, this
// protection ends one minimum run after that checkpoint.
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
