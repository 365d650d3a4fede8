package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Action is something to do once what was written before it is durable. Each
// is one of the types below.
type Action interface{ action() }

// OpenLane has a lane dispatched through Nomad; it answers with LaneOpened.
// PurgeLane removes its jobs, and answers with LanePurged.
type (
	OpenLane struct {
		Lane     gang.LaneID
		Template string
		// TemplateVersion is the same for all lanes of an attempt; 0 means the
		// newest, where none was known.
		TemplateVersion uint64
		Node            string
		UUIDs           []string
		Job             string
		// Overrides are those of the gang that the lane is opened for, or nil.
		Overrides *gang.Overrides
	}
	PurgeLane struct {
		Lane gang.LaneID
		Job  string
	}
)

// Orders to a lane's keeper.
type (
	AdmitLane struct {
		To Keeper
		// OpenedFor tells a new keeper which member it starts its runner for.
		OpenedFor *StartRun
		// MaxRun, if set, replaces that of the run in progress.
		MaxRun *time.Duration
	}
	// RefuseLane ends a keeper that may not run.
	RefuseLane struct {
		To     Keeper
		Reason string
	}
	StartRun struct {
		To            Keeper
		Run           Run
		Member        int
		FirstRank     int
		World         int
		MasterAddress string
		MasterPort    int
		RshTicket     string
		Peers         []string
		Params        []byte
		Inputs        map[string]gang.Artifact
		Tenant, Tier  string
		RunAs         gang.UnixUser
		Overrides     *gang.Overrides
		Pins          gang.Pins
		Pipeline      *gang.PipelineRun
		Checkpoint    gang.CheckpointOptions
		// LostAfter and MaxRun are the limits that the keeper applies while it has no leader.
		LostAfter, MaxRun time.Duration
		// Accepted is the gang's time of acceptance, which locates its logs.
		Accepted int64
		// Resume is the checkpoint to go on from; nil for the beginning.
		Resume *gang.Saved
		// Prefetch only downloads that checkpoint and the inputs of Pipeline. It is answered with KeeperPrefetched.
		Prefetch bool
		// SingleUse is true if the lane serves no other gang, and this one is not a video's.
		SingleUse bool
		// Video is true if the gang generates a video.
		Video bool
		// Model is the gang's Spec.Model.
		Model string
		// ParkBytes is set in AdmitLane.OpenedFor, if the lane may park models.
		ParkBytes int64
	}
	// SaveRun has the ranks save the state after one step, which lies ahead of them
	// all, and with Hold wait there. A later one replaces it.
	SaveRun struct {
		To   Keeper
		Run  Run
		Step int
		Hold bool
		// For protocol "none": with Barrier, keepers upload only on Collect. Urgent
		// means that the attempt ends even if the checkpoint fails.
		Barrier, Collect, Urgent bool
		// Passive collects the program's own saves, and sends no signal.
		Passive bool
		// SelfSaving is true if the program saved the newest checkpoint on its own schedule.
		SelfSaving bool
		// CommittedStep is that of the attempt's newest checkpoint, or 0.
		CommittedStep int
		// Version is that of the member's KeeperSaveStatus when the barrier was lifted.
		Version int64
	}
	// CommitRun has member 0 make a checkpoint of the shards of all members, and
	// remove what is older and not to be kept. Its own may not be among them: it knows them.
	CommitRun struct {
		To     Keeper
		Run    Run
		Fence  gang.Fence
		Saved  gang.Saved
		Model  string
		Shards []Shard
		AddOwn bool // member 0's own shards are not among Shards; its keeper adds them
		Keep   []gang.Saved
	}
	// YieldRun ends a run and keeps the lane.
	YieldRun struct {
		To     Keeper
		Run    Run
		Reason string
		// Within, if set, is when the keeper kills ranks that have not stopped.
		Within time.Duration
	}
	CancelRun struct {
		To     Keeper
		Run    Run
		Reason string
	}
	CloseLane struct {
		To     Keeper
		Reason string
	}
)

// Publish writes the manifest of a gang's result, once; it answers with
// Published.
type Publish struct {
	Run      Run
	Manifest Manifest
}

// FindSaved looks for the checkpoints of a run that the last term may have known
// of; it answers with SavedFound. DropSaved removes all checkpoints of a gang, and
// answers with SavedDropped.
type (
	FindSaved struct{ Run Run }
	DropSaved struct{ Gang gang.ID }
)

// ArchiveGang has a gang that has ended written to the archive, and answers with
// GangArchived. ExpireGangs removes those from it that ended before a time, and answers
// with GangsExpired; Lives are those that may be there, and are in Consul.
type (
	ArchiveGang struct{ Gang gang.Status }
	ExpireGangs struct {
		Before time.Time
		Lives  map[gang.ID]bool
	}
)

// Manifest is what a finished gang leaves in the blob store.
type Manifest struct {
	Gang      gang.ID        `json:"gang"`
	Attempt   int            `json:"attempt"`
	Fence     gang.Fence     `json:"fence"`
	Artifact  *gang.Artifact `json:"artifact,omitempty"`
	Thumbnail *gang.Artifact `json:"thumbnail,omitempty"`
	Outputs   []gang.Output  `json:"outputs,omitempty"`
}

// Answer replies to a request. Statuses are as of the time of the answer; Err
// says why it is refused.
type Answer struct {
	Reply    int
	Statuses []gang.Status
	Err      error
}

// QueryResult carries a value that was read from a View. The loop queues it
// behind earlier effects, so that a caller only sees durable state.
type QueryResult struct {
	Reply int
	Value any
}

// Changed tells watchers that a gang's status is another.
type Changed struct{ ID gang.ID }

// Fault is something that should not have happened, to be logged and counted.
type Fault struct{ Err error }

// Note is something that an operator may want to read in the log.
type Note struct {
	Text string
	Args []any
}

func (a AdmitLane) to() Keeper  { return a.To }
func (a RefuseLane) to() Keeper { return a.To }
func (a StartRun) to() Keeper   { return a.To }
func (a CancelRun) to() Keeper  { return a.To }
func (a CloseLane) to() Keeper  { return a.To }
func (a SaveRun) to() Keeper    { return a.To }
func (a CommitRun) to() Keeper  { return a.To }
func (a YieldRun) to() Keeper   { return a.To }

func (OpenLane) action()    {}
func (PurgeLane) action()   {}
func (AdmitLane) action()   {}
func (RefuseLane) action()  {}
func (StartRun) action()    {}
func (CancelRun) action()   {}
func (CloseLane) action()   {}
func (SaveRun) action()     {}
func (CommitRun) action()   {}
func (YieldRun) action()    {}
func (Publish) action()     {}
func (FindSaved) action()   {}
func (DropSaved) action()   {}
func (ArchiveGang) action() {}
func (ExpireGangs) action() {}
func (Answer) action()      {}
func (QueryResult) action() {}
func (Changed) action()     {}
func (Fault) action()       {}
func (Note) action()        {}

// Effects is what follows from one input: the batches are to be made durable
// in order, and then the actions done in order.
type Effects struct {
	Batches []gang.Batch
	Actions []Action
}
