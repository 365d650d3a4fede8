package scheduler

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// Tier is a service class.
type Tier struct {
	Name     string `json:"name"`
	Priority int    `json:"priority,omitempty"`
	// Preempts names the tiers whose gangs may be stopped for one of this.
	Preempts []string `json:"preempts,omitempty"`
	// Grace is the longest that a gang of this tier waits for a victim to
	// checkpoint and stop, or for a guarantee to be given back.
	Grace time.Duration `json:"grace_ns,omitempty"`
	// ScaledGrace stretches Grace to a victim's save time if a hard stop would lose far more.
	ScaledGrace bool `json:"scaled_grace,omitempty"`
	// MinShare of the cluster's GPUs is what the tier gets under contention,
	// whatever the priorities above it want.
	MinShare float64 `json:"min_share,omitempty"`
	// TargetWait is the target time from submission to the first step; 0 if there is none.
	TargetWait time.Duration `json:"target_wait_ns,omitempty"`
	// Protected is the time after its first step in which a gang is not preempted. If
	// ScaledProtection is set, that time scales with the gang's restart cost instead.
	Protected        time.Duration `json:"protected_ns,omitempty"`
	ScaledProtection bool          `json:"scaled_protection,omitempty"`
	// LostAfter is how long its gangs keep running on a silent node; 0 selects the default.
	// Only the coordinator acts on it.
	LostAfter time.Duration `json:"lost_after_ns,omitempty"`
	// LostWriterWait is how long the coordinator holds a gang's restart for the unflushed writes of its lost node.
	LostWriterWait time.Duration `json:"lost_writer_wait_ns,omitempty"`
	// RestartUnfenced has no effect. The recordings of release 0.4 contain it.
	RestartUnfenced bool `json:"restart_unfenced,omitempty"`
}

// Tenant is a tenant's weight, guarantee and cap.
type Tenant = fairshare.Tenant

// Organization is the weight, guarantee and cap of a group of tenants.
type Organization = fairshare.Organization

// Model is what a runner loads into GPU memory.
type Model struct {
	Name string `json:"name"`
	// Load is the time to load its weights where they are not warm.
	Load time.Duration `json:"load_ns,omitempty"`
	// Wake is the time to move its weights from a lane's host RAM to the GPUs.
	Wake time.Duration `json:"wake_ns,omitempty"`
	// MinWarm is the number of lanes that other models evict only as a last resort.
	MinWarm int `json:"min_warm,omitempty"`
	// Speed divides run times, by GPU model; 1 where it is absent.
	Speed map[string]float64 `json:"speed,omitempty"`
}

// Config is the engine's rules. Only a Reconfigure event changes them.
type Config struct {
	// Levels of the topology, widest first.
	Levels []string `json:"levels,omitempty"`
	// Require is the required level of gangs that name none. Empty means gang.RequireNone.
	Require string `json:"require,omitempty"`
	Tiers   []Tier `json:"tiers,omitempty"`
	// Organizations group tenants. A tenant that names none of them competes as one of its own.
	Organizations []Organization `json:"organizations,omitempty"`
	// Tenants that are not among these have the weight 1.
	Tenants []Tenant `json:"tenants,omitempty"`
	// Models that are not among these load in no time, and run at speed 1.
	Models []Model `json:"models,omitempty"`
	// Opening is what a member takes, beside the load of its model, where it finds no
	// runner that is up with that.
	Opening time.Duration `json:"opening_ns,omitempty"`
	// ConfirmsStarts is set if Began events report first steps. A run is then protected
	// until its event arrives.
	ConfirmsStarts bool `json:"confirms_starts,omitempty"`
	// FloodLimit is how long one tenant's backlog may shut other tenants out of a lower
	// tier; 0 means no limit.
	FloodLimit time.Duration `json:"flood_limit_ns,omitempty"`
	// HalfLife of past use; 0 counts only what runs.
	HalfLife time.Duration `json:"half_life_ns,omitempty"`
	// Reclaim selects the gangs that fair share may preempt within a tier.
	Reclaim Reclaim `json:"reclaim,omitempty"`
	// Consolidate lets gangs be moved, to start a blocked gang or to reach faster GPUs.
	Consolidate bool `json:"consolidate,omitempty"`
	// MinRun is how long an attempt runs before it is reclaimed or moved; 0 scales it with the restart cost.
	MinRun time.Duration `json:"min_run_ns,omitempty"`
	// PlansPerMinute bounds preemption plans; 0 means no bound.
	PlansPerMinute int    `json:"plans_per_minute,omitempty"`
	Policy         Policy `json:"policy,omitempty"`
}

// Reclaim selects the victims of fair share.
type Reclaim string

// Fair share preempts no gangs, those that have saved a checkpoint, or all with a checkpoint block.
const (
	ReclaimNone           Reclaim = ""
	ReclaimCheckpointed   Reclaim = "checkpointed"
	ReclaimCheckpointable Reclaim = "checkpointable"
)

// Policy takes parts of the rules away, to compare with and without them. Its
// zero value is all of them.
type Policy struct {
	// Arrival orders by tier and arrival alone: no shares, no guarantees, no
	// min_share.
	Arrival bool `json:"arrival,omitempty"`
	// Head lets only the first blocked gang hold a reservation, as EASY does.
	Head bool `json:"head,omitempty"`
	// NoReservations lets no gang hold a reservation.
	NoReservations bool `json:"no_reservations,omitempty"`
	// NoBackfill starts nothing behind a blocked gang.
	NoBackfill bool `json:"no_backfill,omitempty"`
	// NoTopology places on the first nodes that fit; what is required stays.
	NoTopology bool `json:"no_topology,omitempty"`
	// NoCheckpoints chooses and stops victims as if none could checkpoint.
	NoCheckpoints bool `json:"no_checkpoints,omitempty"`
	NoPreemption  bool `json:"no_preemption,omitempty"`
	// NoWarmPools uses loaded weights only to break placement ties.
	NoWarmPools bool `json:"no_warm_pools,omitempty"`
}

// checkpoints reports whether a gang can be stopped and resumed.
func (p Policy) checkpoints(s *gang.Spec) bool { return s.Checkpoint != nil && !p.NoCheckpoints }

// reservations is the number of blocked gangs per tier that may reserve GPUs.
func (p Policy) reservations() int {
	switch {
	case p.NoReservations:
		return 0
	case p.Head:
		return 1
	}
	return tuning.reservations
}

// Gang is what the engine knows of a gang that waits.
type Gang struct {
	ID gang.ID `json:"id"`
	// Seq orders gangs by their arrival; a gang that is queued again keeps it.
	Seq uint64 `json:"seq"`
	// Attempt is the number that its next start will have.
	Attempt int        `json:"attempt"`
	Spec    *gang.Spec `json:"spec,omitempty"`
	// Submitted is when it was accepted. If zero, or after the first attempt, it is the time of the Submit event.
	Submitted time.Time `json:"submitted,omitzero"`
	// Done is the run time that need not be done again, at the preferred size
	// and at speed 1.
	Done time.Duration `json:"done_ns,omitempty"`
	// Lost is the longest run time that a preemption has destroyed since the gang last saved progress.
	// The engine tracks it too, so it is needed only after a failover or a resubmission.
	Lost time.Duration `json:"lost_ns,omitempty"`
	// Losses has no effect. The recordings of release 0.4 contain it.
	Losses int `json:"losses,omitempty"`
	// NotBefore ends its rest after a failure.
	NotBefore time.Time `json:"not_before,omitzero"`
	// Held gangs wait until their user releases them.
	Held bool `json:"held,omitempty"`
	// Accepted gangs are queued even where the cluster, as it is known so far,
	// could never run them.
	Accepted bool `json:"accepted,omitempty"`
	// Avoid names nodes that are taken only where the gang could not run
	// without them.
	Avoid []string `json:"avoid,omitempty"`
	// Disfavor names nodes, worst first, that are taken only if no others are free. For a node
	// that is in Avoid too, the gang waits but does not preempt.
	Disfavor []string `json:"disfavor,omitempty"`
	// Within names node sets (DefineSet). The gang is placed only on nodes that are in
	// all of them. If those are too few it waits, and blocks no other gang.
	Within []string `json:"within,omitempty"`
	// Only is the one of its sizes at which it can go on; 0 means any.
	Only int `json:"only,omitempty"`
}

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

// Seat is what holds GPUs: one member in one attempt of a gang.
type Seat struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
	Member  int     `json:"member"`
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

// Saved: a checkpoint is durable. Without such events a gang is taken to keep
// one after each period of its run time, from the start of the attempt.
type Saved struct {
	ID      gang.ID       `json:"id"`
	Attempt int           `json:"attempt"`
	Done    time.Duration `json:"done_ns,omitempty"`
	// Cost is the expected time from an order to stop until the next checkpoint is durable; 0 if unknown.
	Cost time.Duration `json:"cost_ns,omitempty"`
}

// Tick: time has passed.
type Tick struct{}

// Together: all of these happened before anything was decided. What is refused
// of it is left out; the rest is taken.
type Together []Event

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
	// Optional is set for a move or a reclaim for fair share, which is not worth losing unsaved work.
	Optional bool `json:"optional,omitempty"`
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

func (Start) decision()   {}
func (Stop) decision()    {}
func (CallOff) decision() {}
func (Wait) decision()    {}
func (Reserve) decision() {}
