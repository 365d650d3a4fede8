package coordinator

import (
	"time"

	"errors"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/coordinator/checkgate"
	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/pools"
	"github.com/gangd/gangd/internal/coordinator/rankhealth"
	"github.com/gangd/gangd/internal/coordinator/timings"
	"github.com/gangd/gangd/internal/coordinator/userids"
	"github.com/gangd/gangd/internal/gang"
)

// Input is something that the core is told. Each is one of the types below.
type Input interface{ input() }

// Restored is the first input of a term: all that Consul holds.
type Restored struct {
	Gangs []*gang.Record
	Specs map[gang.ID]*gang.Spec
	Lanes []*gang.Lane
	// Accounts are those of all tenants that were charged.
	Accounts []*gang.Account
	Months   []*ledger.Month
	Windows  []*gang.Window
	// Quarantines are those of single GPUs.
	Quarantines []*gang.Quarantine
	Tokens      []*auth.Record
	Timings     []*timings.Record
	UserIDs     []*userids.Record
	Checks      []*checkgate.Record
	Pools       []*pools.Record
	// Spoilt, in order, are the IDs of gangs that are set aside as damaged: something of them lies in the store, so
	// that no gang can be made under their IDs.
	Spoilt []gang.ID
}

// SubmitRequest asks for gangs to be accepted, all or none. Templates are theirs as they
// were checked, by name.
type SubmitRequest struct {
	Specs     []gang.Spec
	Templates map[string]Template
	Reply     int
	// Rejected, if set, is the answer unless the request repeats an accepted one.
	Rejected error
	// Archived and Unarchived are the existing gangs that Specs depend on, as they were looked up.
	Archived   map[gang.ID]gang.Status
	Unarchived []gang.ID
}

// CancelRequest asks for a gang to be ended for good.
type CancelRequest struct {
	ID    gang.ID
	Reply int
}

// Types of package nodes that appear in inputs.
type (
	NodeView   = nodes.View
	GPUView    = nodes.GPU
	SpotNotice = nodes.SpotNotice
)

// NodesListed is the whole list of Nomad's nodes, after a start and whenever
// its event stream was lost. NodeChanged is one of them; NodeRemoved says that
// Nomad has forgotten one.
type (
	NodesListed struct{ Nodes []NodeView }
	NodeChanged struct{ Node NodeView }
	NodeRemoved struct{ ID string }
)

// Inventory is all GPUs of a host. DriverUp and DriverDown tell whether the
// host's driver plugin, which starts keepers, can be reached; DriverUp comes again
// when what it says has changed. HostSilent: nothing of the host was heard for the
// time that makes it suspect; HostHeard ends that.
type (
	Inventory  struct{ GPUs []GPUView }
	DriverUp   nodes.Driver
	DriverDown struct{ UUIDs []string }
	HostSilent struct{ UUIDs []string }
	HostHeard  struct{ UUIDs []string }
)

// KeeperState is what a lane does by its keeper's word.
type KeeperState int

const (
	KeeperNew KeeperState = iota
	KeeperLoading
	KeeperIdle
	KeeperBusy
	KeeperClosing
)

// Run names one attempt of a gang.
type Run struct {
	Gang    gang.ID
	Attempt int
}

// Keeper is the one that speaks: of a lane, and started by one allocation.
// Nomad may start a second one for a lane; what that says is not for the gang.
type Keeper struct {
	Lane       gang.LaneID
	Allocation string
}

func (k Keeper) keeper() Keeper { return k }

// keeperWord is what a lane's keeper says.
type keeperWord interface {
	Input
	keeper() Keeper
}

// RankStep is the newest step that a rank has completed.
type RankStep struct {
	Rank, I int
	Millis  float64
	CRC     uint32
	// NotFinite: the rank's numbers are not finite.
	NotFinite bool
	// Past are the steps that the rank completed since it last told of one, the
	// oldest first.
	Past []rankhealth.Step
}

// What a lane's keeper says.
type (
	KeeperAdmit struct {
		Keeper
		Address string
		State   KeeperState
		// Run is what it runs, or ran last if it is idle, and Term the newest that it obeyed.
		Run  Run
		Term gang.Sealed

		Capabilities gang.Capabilities
		WritesVolume bool
		Ports        map[string]uint32
	}
	KeeperGone  struct{ Keeper }
	KeeperReady struct{ Keeper }
	// KeeperAccepted: the run began. Nothing will be heard of the steps of ranks that
	// are Mute.
	KeeperAccepted struct {
		Keeper
		Run        Run
		MasterPort int
		RshTicket  string // an opaque secret, for the other members
		Mute       bool
		KillGrace  time.Duration
	}
	KeeperStage struct {
		Keeper
		Run   Run
		Rank  int
		Stage string
	}
	// KeeperStep: ranks of a lane have completed steps, of N.
	KeeperStep struct {
		Keeper
		Run Run
		N   int
		RankStep
		Others []RankStep
	}
	// KeeperSaved: the shards of one member, of the state after a step, are
	// durable. KeeperMissed: a rank had already done so many steps when the order to
	// save came. KeeperCommitted: there is a checkpoint of the step, or none, as Err
	// says.
	KeeperSaved struct {
		Keeper
		Run    Run
		Step   int
		Model  string
		Shards []Shard // empty of a member 0 that keeps its own
	}
	KeeperMissed struct {
		Keeper
		Run  Run
		Done int
	}
	KeeperCommitted struct {
		Keeper
		Run  Run
		Step int
		Err  string
	}
	// KeeperClocks: why the clocks of a GPU are held down while it works; empty where
	// they are not.
	KeeperClocks struct {
		Keeper
		GPU    string
		HeldBy []string
	}
	KeeperResult struct {
		Keeper
		Run                 Run
		Artifact, Thumbnail *gang.Artifact
	}
	KeeperError struct {
		Keeper
		Run       Run
		Rank      int
		Class     string
		Retryable bool
		Message   string
		// Culprit is the rank that is to blame, where the one that reports names
		// another; GoodStep the last one known to be right, of what is wrong.
		Culprit  *int
		GoodStep int
		// Refusal means that the error blames the request, and that the keeper tries to keep its lane.
		Refusal bool
	}
	KeeperRankExit struct {
		Keeper
		Run       Run
		Rank      int
		Message   string
		OOMKilled bool
	}
	KeeperEnded struct {
		Keeper
		Run     Run
		Outcome Outcome
		Message string
		// Closing: the lane closes now, whatever gangd wants.
		Closing bool
	}
	// KeeperRefused: it does not obey an order about this run, which it does
	// not run.
	KeeperRefused struct {
		Keeper
		Run    Run
		Reason string
	}
	KeeperClosed struct {
		Keeper
		Reason  string
		ByNomad bool
		// NoProgram: the runner's program is not on the node, or may not be run there.
		NoProgram bool
	}
)

// Shard is one rank's part of a gang checkpoint, as an object of the blob store.
type Shard struct {
	Rank   int
	Key    string
	SHA256 string
	Bytes  int64
	// Name is that of its file, where the rank looks for it.
	Name string
}

// Classes of a runner's error that mean more than their message: that another rank
// is gone, that the checkpoint cannot be resumed from, and that results are wrong: of one
// rank, of one of two, or of nobody knows whom.
const (
	ClassPeerLost      = "peer_lost"
	ClassBadCheckpoint = "bad_checkpoint"
	ClassCorrupt       = "corrupt"
	ClassDisputed      = "disputed"
	ClassNotFinite     = "not_finite"
)

// Outcome is how a run ended in one lane.
type Outcome int

const (
	OutcomeSucceeded Outcome = iota
	OutcomeError
	OutcomeRankLost
	OutcomeCancelled
	OutcomeLeaseExpired
	OutcomeStoreFailed
	OutcomeTaskStopped
	// OutcomeYielded: the run was ended, and the lane is idle.
	OutcomeYielded
)

// LaneJob is a pinned parent as Nomad shows it, with its newest allocation.
type LaneJob struct {
	Job        string
	Lane       gang.LaneID
	Allocation string
	Node       string // of the allocation
	// Ended: the allocation is terminal; Failed: and not well. Ending: Nomad wants it to end.
	Ended, Failed, Ending bool
	// Stopped: somebody asked Nomad to end it. Lost: Nomad only supposes that it
	// ended, because its agent is gone.
	Stopped, Lost bool
	// Preempted: Nomad itself ends it, for a job of higher priority, as Message
	// says. It may be told before the allocation has ended.
	Preempted bool
	// Invalid: the node refused the config of the lane's template.
	Invalid bool
	// WrongGPUs: the driver refused the GPUs that Nomad assigned.
	WrongGPUs bool
	// MissingVariable is the path of a Nomad variable that the task is waiting for.
	MissingVariable string
	Message         string
}

// What Nomad says of lanes. LaneJobsListed is the whole list of pinned parents.
type (
	LaneJobsListed struct {
		Jobs []LaneJob
		// Age is how long ago the list was requested. It may lack lanes opened since.
		Age time.Duration
	}
	LaneJobChanged struct{ Job LaneJob }
	// LaneJobRemoved: a lane's parent or child was purged or stopped.
	LaneJobRemoved struct{ Lane gang.LaneID }
	LaneBlocked    struct {
		Lane   gang.LaneID
		Reason string
		// Mismatch is true if the cause is specific to the template.
		Mismatch bool
	}
)

// TemplateSeen is the version of a template, told whenever it changes, and of
// all templates after a start and whenever Nomad's event stream was lost. It may
// be no template of any gang.
type TemplateSeen struct {
	Name    string
	Version uint64
}

// The results of actions.
type (
	LaneOpened struct {
		Lane    gang.LaneID
		Version uint64
		// Err says why the lane cannot be opened; it wraps ErrTemplate or
		// ErrTemplateVersion where that is the cause.
		Err error
	}
	LanePurged struct {
		Lane gang.LaneID
		Err  error
	}
	// Published: Manifest is what is published of the gang for good; Err says why
	// that is none, and wraps ErrPublished where something else lies at its key.
	Published struct {
		Run      Run
		Manifest Manifest
		Err      error
	}
	// SavedFound lists the newest checkpoints of a run, the newest first.
	// SavedDropped: none of the gang's is left, unless Err says why.
	SavedFound struct {
		Run   Run
		Saved []gang.Saved
		Err   error
	}
	SavedDropped struct {
		Gang gang.ID
		Err  error
	}
	// GangArchived: a gang is durable in the archive, unless Err says why it is not.
	// GangsExpired: there may be More to remove from it.
	GangArchived struct {
		Gang gang.ID
		Err  error
	}
	GangsExpired struct {
		More bool
		Err  error
	}
)

// Tick lets time pass; it comes several times a second.
type Tick struct{}

func (Restored) input()        {}
func (SubmitRequest) input()   {}
func (CancelRequest) input()   {}
func (NodesListed) input()     {}
func (NodeChanged) input()     {}
func (NodeRemoved) input()     {}
func (Inventory) input()       {}
func (DriverUp) input()        {}
func (DriverDown) input()      {}
func (HostSilent) input()      {}
func (HostHeard) input()       {}
func (KeeperAdmit) input()     {}
func (KeeperGone) input()      {}
func (KeeperReady) input()     {}
func (KeeperAccepted) input()  {}
func (KeeperStage) input()     {}
func (KeeperStep) input()      {}
func (KeeperSaved) input()     {}
func (KeeperMissed) input()    {}
func (KeeperCommitted) input() {}
func (KeeperClocks) input()    {}
func (KeeperResult) input()    {}
func (KeeperError) input()     {}
func (KeeperRankExit) input()  {}
func (KeeperEnded) input()     {}
func (KeeperRefused) input()   {}
func (KeeperClosed) input()    {}
func (LaneJobsListed) input()  {}
func (LaneJobChanged) input()  {}
func (LaneJobRemoved) input()  {}
func (LaneBlocked) input()     {}
func (TemplateSeen) input()    {}
func (LaneOpened) input()      {}
func (LanePurged) input()      {}
func (Published) input()       {}
func (SavedFound) input()      {}
func (SavedDropped) input()    {}
func (GangArchived) input()    {}
func (GangsExpired) input()    {}
func (Tick) input()            {}

// ErrPublished is wrapped where a manifest cannot be published because something
// lies at its key that is none of the gang.
var ErrPublished = errors.New("a conflicting manifest is already published")

// ErrResultMissing means that the leader's blob store lacks a file that a node has uploaded.
var ErrResultMissing = errors.New("the leader cannot see what the node stored")
