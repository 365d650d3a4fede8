package msg

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/rankhealth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/saves"
)

// KeeperState is a lane's state as its keeper reports it.
type KeeperState int

const (
	KeeperNew KeeperState = iota
	KeeperLoading
	KeeperIdle
	KeeperBusy
	KeeperClosing
)

// Keeper identifies a keeper by its lane and allocation. Nomad may start a second allocation for a lane,
// whose reports must not affect the gang.
type Keeper struct {
	Lane       gang.LaneID
	Allocation string
}

func (k Keeper) Sender() Keeper { return k }
func (Keeper) input()           {}

// KeeperReport is an input from a lane's keeper. A type implements it by embedding Keeper.
type KeeperReport interface {
	Input
	Sender() Keeper
}

// RunOf returns the run that a report is about, if only a member of that run may send such a report. For other
// reports it returns the zero Run.
func RunOf(in KeeperReport) Run {
	switch in := in.(type) {
	case KeeperStage:
		return in.Run
	case KeeperStep:
		return in.Run
	case KeeperSaved:
		return in.Run
	case KeeperMissed:
		return in.Run
	case KeeperCommitted:
		return in.Run
	case KeeperResult:
		return in.Run
	case KeeperError:
		return in.Run
	case KeeperRankExit:
		return in.Run
	}
	return Run{}
}

// RankStep is the newest step that a rank has completed. I is the step's number, Millis is the rank's own work time,
// and CRC is the checksum of its result.
type RankStep struct {
	Rank, I   int
	Millis    float64
	CRC       uint32
	NotFinite bool // the rank computed NaN or infinity
	// Past are the steps since the rank's previous report, oldest first.
	Past []rankhealth.Step
}

// Took returns the time that the rank spent on its own work in the step.
func (s RankStep) Took() time.Duration { return time.Duration(s.Millis * float64(time.Millisecond)) }

// Shard is one rank's part of a gang checkpoint, as an object of the blob store.
type Shard struct {
	Rank   int
	Key    string
	SHA256 string
	Bytes  int64
	Name   string // the file name that the rank expects
}

// Reports from a lane's keeper.
type (
	KeeperAdmit struct {
		Keeper
		Address string
		State   KeeperState
		// Run is the keeper's current run, or its last run if it is idle. Term is the newest term that it has accepted.
		Run  Run
		Term gang.Sealed

		// Protocol is the keeper's version of the link protocol.
		Protocol int
		// CanReset is true if the keeper can reset its lane after a gang with overrides, and then be admitted again.
		CanReset     bool
		WritesVolume bool
		// LocalHost is true if the keeper found no writable network file system on its host.
		LocalHost bool
		Ports     map[string]uint32
		// RendezvousPort is 0 unless the lane's template has load_together.
		RendezvousPort int
		// Submission is the StartRun.Submission of Run.
		Submission string
		// StopTimeout is the stop_timeout of the lane's template, or 0.
		StopTimeout time.Duration
	}
	KeeperGone  struct{ Keeper }
	KeeperReady struct{ Keeper }
	// KeeperAccepted reports that the run has started. OrdinaryProgram is true if the program has protocol "none", and so
	// reports no steps.
	KeeperAccepted struct {
		Keeper
		Run             Run
		MasterPort      int
		RshTicket       string // an opaque secret, for the other members
		OrdinaryProgram bool
		KillGrace       time.Duration
	}
	KeeperStage struct {
		Keeper
		Run   Run
		Rank  int
		Stage string
	}
	// KeeperStep reports completed steps. N is the total number of steps. Others has the steps of the member's other ranks.
	KeeperStep struct {
		Keeper
		Run Run
		N   int
		RankStep
		Others []RankStep
	}
	// KeeperSaved reports that one member's shards of a step are durable.
	KeeperSaved struct {
		Keeper
		Run    Run
		Step   int
		Model  string
		Shards []Shard // empty if member 0 adds its own shards at the commit
		// Local is true if the member's part is only on its node's disk, and not in the blob store.
		Local bool
	}
	// KeeperMissed reports that a rank had already completed Done steps when SaveRun arrived.
	KeeperMissed struct {
		Keeper
		Run  Run
		Done int
	}
	// KeeperCommitted reports that the checkpoint of a step is committed or, with Err, has failed.
	KeeperCommitted struct {
		Keeper
		Run  Run
		Step int
		Err  string
	}
	// KeeperClocks reports why a busy GPU is throttled. HeldBy lists the reasons, and is empty if the GPU is not throttled.
	KeeperClocks struct {
		Keeper
		GPU    string
		HeldBy []string
	}
	// KeeperDiskPressure precedes the report of a failure on a nearly full disk.
	KeeperDiskPressure struct {
		Keeper
		Pressure DiskPressure
	}
	KeeperResult struct {
		Keeper
		Run                 Run
		Artifact, Thumbnail *gang.Artifact
		Warning             string // lists the entries that were omitted from an output directory
		Incomplete          bool   // one of the omitted entries is a regular file
		// FinalPart is true if the member has a part of the final checkpoint.
		FinalPart bool
		// Exited is true if an ordinary program has succeeded. Uploading is true if its node then uploads files.
		Exited, Uploading bool
		// IndependentFiles describes the files of a program that no other member has connected to, largest first.
		IndependentFiles []gang.FileFingerprint
	}
	KeeperError struct {
		Keeper
		Run       Run
		Rank      int
		Class     string
		Retryable bool
		Message   string
		// Culprit is the rank that the reporting rank blames, or nil. GoodStep is the last step with correct results.
		Culprit  *int
		GoodStep int
		// Refusal means that the runner rejected the gang's request as invalid. The keeper then tries to keep its lane open.
		Refusal bool
		// ExitCode is set if the error is a program's exit.
		ExitCode int
	}
	KeeperRankExit struct {
		Keeper
		Run       Run
		Rank      int
		Message   string
		OOMKilled bool
		ExitCode  int // 128 plus the signal's number if a signal killed the rank
	}
	KeeperEnded struct {
		Keeper
		Run     Run
		Outcome Outcome
		Message string
		Closing bool // the lane closes regardless of further orders
		// Uploading is true if the node uploads the run's output in the background.
		Uploading bool
	}
	// KeeperRefused rejects an order for a run that the keeper is not running.
	KeeperRefused struct {
		Keeper
		Run    Run
		Reason string
	}
	KeeperClosed struct {
		Keeper
		Reason    string
		ByNomad   bool
		NoProgram bool // the runner's program is missing or not executable on the node
	}
)

// Classes of runner errors that the leader acts on.
const (
	ClassPeerLost      = "peer_lost"      // another rank is gone
	ClassBadCheckpoint = "bad_checkpoint" // the checkpoint cannot be restored
	ClassCorrupt       = "corrupt"        // one rank's results are wrong
	ClassDisputed      = "disputed"       // the results of one of two ranks are wrong
	ClassNotFinite     = "not_finite"     // results contain NaN or infinity, and the faulty rank is unknown
	ClassBadModel      = "bad_model"      // the model is missing or invalid
)

// ClassAmbiguousResume is the class of a warning that ranks may have resumed with each other's state.
const ClassAmbiguousResume = "ambiguous_resume"

// Classes of gangrun's warnings.
const (
	ClassAssumedWeights = "assumed_weights" // the weights may not be the ones that the gang intended
	ClassModelChanged   = "model_changed"   // an earlier gang modified the weights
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
	OutcomeYielded // the run was stopped, and the lane is idle
)

// KeeperActivity reports that a program with protocol "none" has recently printed output, or changed its checkpoint directory.
type KeeperActivity struct {
	Keeper
	Run Run
	// LastLine is the member's latest output, which Rank printed.
	Rank     int
	LastLine string
	// Storing means that the program has exited, and its result is being uploaded.
	Storing bool
}

// KeeperSaveStatus is the state of a member's checkpoint directories.
type KeeperSaveStatus struct {
	Keeper
	Run  Run
	Step int
	// Waiting is the reason why the save is incomplete. It is empty once the member has settled, which means that its
	// files have stopped changing.
	Waiting         string
	Written, Exited bool

	// Signalled is true if the member's workers were sent the checkpoint signal. HasHandler is true if they handle it.
	Signalled, HasHandler bool
	// Unhandled is the reason why the signal cannot be sent to the workers.
	Unhandled string
	// Idle is true if no save has begun or is due. Unanswered is true if none has begun since the signal.
	Idle, Unanswered bool
	// Crash describes a rank's crash. Warning explains why a resume may be incomplete.
	Crash, Warning string
	// SettledFor is how long ago the member's new files settled.
	SettledFor time.Duration

	// Version identifies the state of the member's directories.
	Version int64
	// Evidence is nil while a file is being written.
	Evidence *saves.Report
}

// KeeperPaused reports that the ranks are frozen until the keeper receives AdmitLane with Resume. Since is by the node's clock.
type KeeperPaused struct {
	Keeper
	Run   Run
	Since time.Time
}

// KeeperRanksDone reports that all ranks of member 0 have succeeded. Their output is not stored yet.
type KeeperRanksDone struct {
	Keeper
	Run Run
}

// KeeperInterrupted reports that a rank has exited in response to a checkpoint signal.
type KeeperInterrupted struct {
	Keeper
	// Signal is the number of the checkpoint signal if it killed the rank, or 0.
	Signal  uint32
	Run     Run
	Message string
}

// KeeperCheckpointProgress reports that a lane has recently written, uploaded or downloaded checkpoint data.
type KeeperCheckpointProgress struct {
	Keeper
	Run Run
}

// KeeperPrefetched is the response to a StartRun with Prefetch set.
type KeeperPrefetched struct {
	Keeper
	Run Run
	// Err is empty if the checkpoint is on the node.
	Err string
	// CheckpointUnusable means that this attempt cannot use the checkpoint. CheckpointDamaged means that this node
	// found it missing or corrupt.
	CheckpointUnusable, CheckpointDamaged bool
	// BadInput means that the output of a dependency is missing or corrupt.
	BadInput bool
}

// KeeperStoreWait reports that a member is waiting for the blob store. An empty Err means that the wait is over.
type KeeperStoreWait struct {
	Keeper
	Run Run
	// Result is set for the upload of the result, and unset for downloads before the run.
	Result bool
	// Locked means that the member is not waiting for the blob store, but for an earlier attempt's lock on the
	// template's checkpoint_dir. If Result is also set, it is waiting for a file server to accept its writes.
	Locked bool
	Err    string
}

// KeeperWarning is a problem that a runner reports without ending its run.
type KeeperWarning struct {
	Keeper
	Run Run
	// Suspect is the rank that the warning is about.
	Suspect        int
	Class, Message string
}

// Reports from the keepers of lanes that can switch models.
type (
	// KeeperParking describes a lane's host RAM. Model is the active model, or the one that
	// the keeper is switching to.
	KeeperParking struct {
		Keeper
		Parking   gang.Parking
		Model     string
		NoPreload bool
	}
	// KeeperModelReady is sent instead of KeeperReady. Wake is the time to activate a model that was parked in RAM.
	// Load is the time of a switch that read the whole model from disk. Each is 0 if it does not apply.
	KeeperModelReady struct {
		Keeper
		Model      string
		Wake, Load time.Duration
	}
	// KeeperSwitchFailed reports that SwitchModel failed. Unless Closing is set, one of the lane's other models is active.
	KeeperSwitchFailed struct {
		Keeper
		Run            Run
		Class, Message string
		Closing        bool
	}
)
