package machine

import (
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// Event is an input of Machine.Apply.
type Event interface{}

// The events of a lane.
type (
	// Ordered is a message from gangd.
	Ordered struct{ Order *linkpb.KeeperOrder }
	// Prepared is the result of Prepare. If Err is nil, the GPUs are free and a resident runner has been started.
	Prepared struct{ Err error }
	// SetupFailed means that the gang's setup has ended with an error or, if Err is set, could not be completed. It
	// follows the run's Dispatched event.
	SetupFailed struct {
		Attempt runner.Attempt
		Ended   Exited
		Err     error
	}
	// PinDiscarded means that the cache has discarded a damaged file that the ranks may have read.
	PinDiscarded struct{ Err error }
	// Stopped means that Nomad, or a signal from another process on the node, has stopped the task.
	Stopped struct {
		ByNomad bool
		Reason  string
		Signal  syscall.Signal
		Grace   time.Duration
	}
	// Stopping wraps an event for which IsStop is true. Exited lists the local ranks whose processes had ended before
	// that event. Their Exited events may not have arrived yet.
	Stopping struct {
		Cause  Event
		Exited []int
	}
	// ProcessesGone is the result of Terminate: no process of the lane is left.
	ProcessesGone struct{}
	// Tick means that time has passed.
	Tick struct{}
)

// The events of a rank.
type (
	// RankMessage is a message from a rank.
	RankMessage struct {
		Local   int
		Message runner.Message
	}
	// ConnectionFailed means that a rank's connection has failed, although its process is alive.
	ConnectionFailed struct {
		Local int
		Err   error
	}
	// Exited means that a rank's process has ended.
	Exited struct {
		Local       int
		Exit        process.Exit
		OutOfMemory bool
		LastLine    string // the last line of its standard error
		BeforeStop  bool   // it ended before the keeper began to stop the lane's processes
		HasState    bool   // the lane has checkpoint files
		// Attempt is the run that the process was started for. It is zero for a resident rank.
		Attempt runner.Attempt
	}
)

// The events of a run.
type (
	// Prefetched is the result of Prefetch.
	Prefetched struct {
		Run *linkpb.Run
		Err error
	}
	// Dispatched is the result of Dispatch. If Err is nil, all ranks have the order to run.
	Dispatched struct {
		Attempt        runner.Attempt
		MasterPort     uint32 // set on member 0
		RshTicket      []byte // set on member 0, if it can run mpirun
		RestoreWarning string
		Err            error
	}
	// Active means that a program with protocol "none" has printed output, or changed its checkpoint directory.
	Active struct {
		Attempt runner.Attempt
		// LastLine is the lane's latest line of output, and Local is the rank that printed it.
		Local    int
		LastLine string
	}
	// MemberZeroEnded means that member 0 has ended, so that its mpirun can start no more processes in this lane.
	MemberZeroEnded struct{ Attempt runner.Attempt }
	// StoreWaiting means that a run's transfer is waiting for the blob store. With a nil Err, it means that the wait is over.
	StoreWaiting struct {
		Run *linkpb.Run
		// Result distinguishes the upload of the result from downloads before the run.
		Result bool
		// Locked means that the run waits for the lock of a shared checkpoint directory instead.
		Locked bool
		Err    error
	}
	// Stored is the result of Store.
	Stored struct {
		Attempt             runner.Attempt
		Artifact, Thumbnail *linkpb.Artifact
		// Uploading is true if the node has files of an ordinary program to upload. FinalPart is true if
		// they include a part of the final checkpoint.
		Uploading, FinalPart bool
		Err                  error
		// IndependentFiles is the field of that name in linkpb.Result.
		IndependentFiles []*linkpb.FileFingerprint
		// HeldBytes is the memory that the ranks hold after the run.
		HeldBytes uint64
	}
	// RunKilled is the result of KillRun. If Err is nil, no process of the run is left.
	RunKilled struct {
		Attempt runner.Attempt
		Err     error
	}
	// LockHeld means that the ranks that were paused at PausedAt hold a file lock on shared storage.
	LockHeld struct {
		PausedAt  time.Time
		Path      string
		Exclusive bool
	}
	// PauseFailed means that a Pause or a Resume has failed.
	PauseFailed struct{ Err error }
)

// The events of a checkpoint.
type (
	// CheckpointProgressed means that checkpoint data was written, uploaded or downloaded.
	CheckpointProgressed struct{}
	// SaveObserved means that the status of a Collect has changed.
	SaveObserved struct {
		Attempt runner.Attempt
		Step    int
		Round   int
		savedir.Status
		// Exited is true once all ranks have exited.
		Exited bool
		Request
		// Crash describes a rank's crash.
		Crash string
	}
	// Uploaded is the result of Upload or Collect for one rank. If Err is nil, the rank's shard is durable, or OnNode is set.
	Uploaded struct {
		Attempt runner.Attempt
		Step    int
		Round   int // copied from the Collect
		Local   int
		Shard   *linkpb.Shard
		Err     error
		// Unsignalled is true if the Collect sent no signal.
		Unsignalled bool
		// OnNode is true if the save was left on the node's disk. Shard is then empty.
		OnNode bool
	}
	// Committed is the result of Commit. If Err is nil, the checkpoint exists.
	Committed struct {
		Attempt runner.Attempt
		Step    uint32
		Err     error
	}
)

// Request describes whether the program was signalled to save a checkpoint. The zero value means that no signal is configured.
type Request struct {
	Signalled bool
	// HasHandler is true if the signal was not sent, but the program has a handler for it.
	HasHandler bool
	// Unhandled is the reason why the program cannot be signalled.
	Unhandled string
}

// The events of a lane that parks models.
type (
	// ModelOpened is the result of OpenModel. It has the paths at which the ranks see the model's directories.
	ModelOpened struct {
		ID             int
		Dir, SharedDir string
		// FileBytes is the size of the pinned files, or 0.
		FileBytes int64
		Err       error
	}
	// ModelMeasured is the result of MeasureModel.
	ModelMeasured struct {
		ID          int
		SharedBytes int64
		Err         error
	}
	// ModelClosed is the result of CloseModel.
	ModelClosed struct{ ID int }
	// ModelDiscarded means that the cached files of an open model were damaged or modified.
	ModelDiscarded struct {
		ID  int
		Err error
	}
	// MemorySampled reports how much more unreclaimable memory the lane can safely use. The value is negative near
	// the lane's memory limit. A lane without a limit gets no samples.
	MemorySampled struct{ HeadroomBytes int64 }
)
