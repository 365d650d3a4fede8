package msg

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Orders to a lane's keeper.
type (
	AdmitLane struct {
		To Keeper
		// OpenedFor describes the member for which a new or reset keeper starts its runner.
		OpenedFor *StartRun
		// MaxRun, if set, replaces the max_run of the run in progress.
		MaxRun *time.Duration
		// Resume resumes paused ranks.
		Resume bool
	}
	// RefuseLane makes a keeper exit because it is not allowed to run.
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
		// MemberZeroWait is 0 unless the gang ends with member 0.
		MemberZeroWait time.Duration
		// StepReportInterval applies after gang.SteadyAfter.
		StepReportInterval time.Duration
		RunAs              gang.UnixUser
		SubordinateIDs     uint32
		Overrides          *gang.Overrides
		Source             *gang.Source
		Pins               gang.Pins
		Pipeline           *gang.PipelineRun
		Checkpoint         gang.CheckpointOptions
		// KeepFinalCheckpoint stores a program's checkpoint directories with its result.
		KeepFinalCheckpoint bool
		// CheckpointsArePartialOutput is set if no retry is known to follow a failure. The keeper then stores the
		// complete checkpoint directories as partial output. Otherwise it omits the files that are in the newest
		// checkpoint.
		CheckpointsArePartialOutput bool
		// HasCheckpointBlock means that the gang has a checkpoint block.
		HasCheckpointBlock bool
		// LostAfter and MaxRun are the limits that the keeper applies while it has no leader.
		LostAfter, MaxRun time.Duration
		// Accepted is when the gang was accepted, in Unix milliseconds. It determines the location of the gang's logs.
		Accepted int64
		// Resume is the checkpoint to resume from, or nil.
		Resume *gang.Saved
		// Prefetch makes the keeper only download the Resume checkpoint and the inputs of Pipeline. The response is
		// KeeperPrefetched.
		Prefetch bool
		// SingleUse is true if the lane closes or is reset after this gang, and the gang does not generate a video.
		SingleUse bool
		// Video is true if the gang generates a video.
		Video bool
		// WritesVolume is true if the gang's own mounts include writable paths of the host.
		WritesVolume bool
		// FlushAfterClose is true if the gang's restart would wait for this lane as a lost writer (see gang.LostWriter).
		FlushAfterClose bool
		// Submission is the gang's gang.Submission.Key, if it has one.
		Submission string
		// Model is the gang's Spec.Model.
		Model string
		// ParkBytes is set in AdmitLane.OpenedFor, if the lane may park models.
		ParkBytes int64
	}
	// SaveRun orders the ranks to save after a future step and, with Hold, to wait there. It replaces any earlier SaveRun.
	SaveRun struct {
		To   Keeper
		Run  Run
		Step int
		Hold bool
		// These fields apply to protocol "none". With Barrier, a keeper only reports its directories, and uploads
		// them once Collect is set too. Urgent means that the attempt ends even if the checkpoint fails.
		Barrier, Collect, Urgent bool
		// Passive collects the program's own saves, and sends no signal.
		Passive bool
		// SelfSaving is true if the program saved the newest checkpoint on its own schedule.
		SelfSaving bool
		// WithheldSignals is the gang's FatalSignals.
		WithheldSignals uint64
		// CommittedStep is the step of the attempt's newest checkpoint, or 0.
		CommittedStep int
		// Version is the member's KeeperSaveStatus.Version when the barrier was released.
		Version int64
		// Local makes Collect leave the save on the nodes' disks, from which the nodes upload it later.
		Local bool
	}
	// CommitRun orders member 0 to commit the shards as a checkpoint, and to delete older ones except Keep.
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
	// CompleteRun stops a member's program and stores its output, because member 0 has succeeded.
	CompleteRun struct {
		To  Keeper
		Run Run
	}
	// YieldRun ends a run and keeps the lane.
	YieldRun struct {
		To     Keeper
		Run    Run
		Reason string
		// Within, if set, is how long the keeper waits before it kills ranks that have not stopped. A stop_timeout
		// overrides it.
		Within time.Duration
	}
	CancelRun struct {
		To     Keeper
		Run    Run
		Reason string
		// Restarts means that the gang will have another attempt.
		Restarts bool
	}
	CloseLane struct {
		To     Keeper
		Reason string
	}
	// SwitchModel activates the model of a run. Ranking lists the other models, most valuable first.
	SwitchModel struct {
		Run     StartRun
		Ranking []string
	}
	// PreloadModel evicts parked models, and then loads Model in the background unless it is empty.
	PreloadModel struct {
		To    Keeper
		Evict []string
		Model string
		Pins  gang.Pins
	}
)

func (AdmitLane) action()    {}
func (RefuseLane) action()   {}
func (StartRun) action()     {}
func (CancelRun) action()    {}
func (CloseLane) action()    {}
func (SaveRun) action()      {}
func (CommitRun) action()    {}
func (CompleteRun) action()  {}
func (YieldRun) action()     {}
func (SwitchModel) action()  {}
func (PreloadModel) action() {}
