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
	// Prepared answers Prepare. Without an error, the GPUs are free and a resident runner has been started.
	Prepared struct{ Err error }
	// PinDiscarded says that the cache has discarded a damaged file that the ranks may have read.
	PinDiscarded struct{ Err error }
	// Stopped says that Nomad, or a signal from another process on the node, has stopped the task.
	Stopped struct {
		ByNomad bool
		Reason  string
		Signal  syscall.Signal
		Grace   time.Duration
	}
	// Stopping wraps an event for which IsStop is true, with the local ranks whose processes had ended before it.
	// Their Exited events may still be to come.
	Stopping struct {
		Cause  Event
		Exited []int
	}
	// Gone answers End: no process of the lane is left.
	Gone struct{}
	// Tick says that time has passed.
	Tick struct{}
)

// The events of a rank.
type (
	// Said is a message from a rank.
	Said struct {
		Local   int
		Message runner.Message
	}
	// Broke says that a rank's process lives, but its connection has failed.
	Broke struct {
		Local int
		Err   error
	}
	// Exited says that a rank's process has ended.
	Exited struct {
		Local       int
		Exit        process.Exit
		OutOfMemory bool
		LastLine    string // of its standard error
		Unasked     bool   // it ended before the keeper began to stop the lane's processes
		HasState    bool   // the lane has checkpoint files
		// Of is the run that it was started for, unless it is resident.
		Of runner.Attempt
	}
)

// The events of a run.
type (
	// Prefetched answers Prefetch.
	Prefetched struct {
		Run *linkpb.Run
		Err error
	}
	// Dispatched answers Dispatch. Without an error, all ranks have the order to run.
	Dispatched struct {
		Attempt        runner.Attempt
		MasterPort     uint32 // of member 0
		RshTicket      []byte // of member 0, if it can run mpirun
		RestoreWarning string
		Err            error
	}
	// Active says that a program with protocol "none" has printed, or changed its checkpoint directory.
	Active struct {
		Attempt runner.Attempt
		// LastLine is the lane's latest output, of the rank Local.
		Local    int
		LastLine string
	}
	// MemberZeroEnded says that mpirun on member 0 can start nothing more in this lane.
	MemberZeroEnded struct{ Attempt runner.Attempt }
	// StoreWaiting says that a run's transfer waits for the blob store or, with a nil Err, no longer does.
	StoreWaiting struct {
		Run *linkpb.Run
		// Result distinguishes the upload of the result from downloads before the run.
		Result bool
		// Locked means that it waits for the lock of a shared checkpoint directory instead.
		Locked bool
		Err    error
	}
	// Stored answers Store.
	Stored struct {
		Attempt             runner.Attempt
		Artifact, Thumbnail *linkpb.Artifact
		// Uploading is true if the node has files of an ordinary program to upload. FinalPart is true if
		// they include a part of the final checkpoint.
		Uploading, FinalPart bool
		Err                  error
		// HeldBytes is the memory that the ranks hold after the run.
		HeldBytes uint64
	}
	// Swept answers Sweep. Without an error, no process of the run is left.
	Swept struct {
		Attempt runner.Attempt
		Err     error
	}
	// LockHeld says that the ranks of the Pause at a time hold a file lock on shared storage.
	LockHeld struct {
		PausedAt  time.Time
		Path      string
		Exclusive bool
	}
	// PauseFailed says that a Pause or a Resume has failed.
	PauseFailed struct{ Err error }
)

// The events of a checkpoint.
type (
	// CheckpointProgressed says that checkpoint data was written, uploaded or downloaded.
	CheckpointProgressed struct{}
	// SaveObserved says that the status of a Collect has changed.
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
	// Uploaded answers Upload or Collect for one rank. Without an error, its shard is durable, or is OnNode.
	Uploaded struct {
		Attempt runner.Attempt
		Step    int
		Round   int // of the Collect
		Local   int
		Shard   *linkpb.Shard
		Err     error
		// Unsignalled is true if the Collect sent no signal.
		Unsignalled bool
		// OnNode is true if the save was left on the node's disk. Shard is then empty.
		OnNode bool
	}
	// Committed answers Commit. Without an error, the checkpoint exists.
	Committed struct {
		Attempt runner.Attempt
		Step    uint32
		Err     error
	}
)

// Request says whether the program was asked to save. The zero value means that no signal is configured.
type Request struct {
	Signalled bool
	// HasHandler is true if it handles a signal that was not sent.
	HasHandler bool
	// Unhandled says why it cannot be signalled.
	Unhandled string
}

// The events of a lane that parks models.
type (
	// ModelOpened answers OpenModel with the paths at which the ranks see a model's directories.
	ModelOpened struct {
		ID             int
		Dir, SharedDir string
		// FileBytes is the size of the pinned files, or 0.
		FileBytes int64
		Err       error
	}
	// ModelMeasured answers MeasureModel.
	ModelMeasured struct {
		ID          int
		SharedBytes int64
		Err         error
	}
	// ModelClosed answers CloseModel.
	ModelClosed struct{ ID int }
	// ModelDiscarded says that the cached files of an open model were damaged or modified.
	ModelDiscarded struct {
		ID  int
		Err error
	}
	// MemorySampled says how much more unreclaimable memory the lane can safely use. It is negative
	// near the lane's memory limit. A lane without a limit gets no samples.
	MemorySampled struct{ HeadroomBytes int64 }
)
