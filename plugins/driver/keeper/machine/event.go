package machine

import (
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// Event is what happens to a lane.
type Event interface{}

type (
	// Ordered: gangd said something.
	Ordered struct{ Order *linkpb.KeeperOrder }
	// Prepared: after the action Prepare, the GPUs are free and, with a
	// runner that stays, its processes were started; or that failed.
	Prepared struct{ Err error }
	// PinDiscarded: the cache has discarded a damaged file that the ranks may have read.
	PinDiscarded struct{ Err error }
	// Said: a rank sent a message.
	Said struct {
		Local   int
		Message runner.Message
	}
	// Broke: a rank's process lives, but can no longer be spoken to.
	Broke struct {
		Local int
		Err   error
	}
	// Exited: a rank's process ended.
	Exited struct {
		Local       int
		Exit        process.Exit
		OutOfMemory bool
		LastLine    string // of its standard error
		Unasked     bool   // it had ended before the lane's processes were to
		HasState    bool   // the lane has checkpoint files
		// Of is the run that it was started for, where it does not stay.
		Of runner.Attempt
	}
	// Dispatched: after the action Dispatch, all ranks have the order to run.
	Dispatched struct {
		Attempt        runner.Attempt
		MasterPort     uint32 // of member 0
		RshTicket      []byte // of member 0, if it can run mpirun
		RestoreWarning string
		Err            error
	}
	// Stored: after the action Store.
	Stored struct {
		Attempt             runner.Attempt
		Artifact, Thumbnail *linkpb.Artifact
		Err                 error
		// HeldBytes is the memory that the ranks hold once they have done their part.
		HeldBytes uint64
	}
	// Uploaded: after the action Upload or Collect, a rank's shard is durable, or is not.
	Uploaded struct {
		Attempt runner.Attempt
		Step    int
		Round   int // of the Collect
		Local   int
		Shard   *linkpb.Shard
		Err     error
		// Unsignalled is true if the Collect sent no signal.
		Unsignalled bool
	}
	// Committed: after the action Commit, there is such a checkpoint, or none.
	Committed struct {
		Attempt runner.Attempt
		Step    uint32
		Err     error
	}
	// Swept: after the action Sweep, no process of a run is left.
	Swept struct {
		Attempt runner.Attempt
		Err     error
	}
	// Stopped: the task is to end, by Nomad's wish or that of someone else on
	// the node.
	Stopped struct {
		ByNomad bool
		Reason  string
		Signal  syscall.Signal
		Grace   time.Duration
	}
	// Gone: after the action End, no process of the lane is left.
	Gone struct{ Unflushed bool }
	// Tick: time has passed.
	Tick struct{}
)

// Action is what has to be done, in the order of the list.
type Action interface{}

type (
	// Report tells gangd.
	Report struct{ *linkpb.KeeperReport }
	// Tell tells those who read `nomad alloc status`.
	Tell struct {
		Message string
		Kind    TellKind
	}
	// Prepare waits until nobody uses the GPUs, and starts the runner if it is
	// one that stays. Answered by Prepared.
	Prepare struct {
		For *linkpb.Run // what the lane was opened for; nil from older agents
		// Parking offers the runner to park models.
		Parking bool
		// Again is true after a Reset.
		Again bool
	}
	// Dispatch hands a run, whose ranks are processes, to them, with the checkpoint to
	// go on from if the same model made it. Answered by Dispatched.
	Dispatch struct {
		Run    *linkpb.Run
		Model  string
		Shards runner.ShardSelection
	}
	// Store makes the results of a run durable. Answered by Stored.
	Store struct {
		Run     *linkpb.Run
		Results []runner.Result // by local rank
		Grace   time.Duration   // for a program that is still running
	}
	// Ask hands an order about saving to all ranks.
	Ask struct{ Order runner.CheckpointOrder }
	// Upload makes the shard that a rank wrote durable. Answered by Uploaded.
	Upload struct {
		Run   *linkpb.Run
		Local int
		Shard runner.Checkpoint
	}
	// GiveUp ends the uploads of shards that are under way: nobody needs them any
	// more. With commits, those and a Store are ended too, which may cost a checkpoint. Each is
	// answered all the same.
	GiveUp struct{ Commits bool }
	// Collect has all ranks, which speak no protocol, save their state, and makes what
	// each wrote durable. Answered by Uploaded, for each.
	Collect struct {
		Run  *linkpb.Run
		Step int
		// Round is repeated in the answers.
		Round int
		// Fallback is sent if the ranks handle it and not Signal; 0 is no signal.
		Signal, Fallback syscall.Signal
		// Barrier delays the upload until Release.
		Barrier bool
		// Numbered is true if the leader judges the save numbers.
		Numbered bool
		// Withheld has bit N set if signal N must not be sent.
		Withheld uint64
		// SelfSaving is true if the program is known to save on its own schedule.
		SelfSaving bool
		// Last is true if the attempt ends with this checkpoint.
		Last bool
		// Passive only finds out whether the ranks handle Signal.
		Passive bool
		// CommittedStep is the step of the attempt's newest checkpoint: 0 for none, -1 if unknown.
		CommittedStep int
	}
	// Commit publishes the manifest of a gang checkpoint, with the shards that are to be
	// added to it, and removes old ones. Answered by Committed.
	Commit struct {
		Run   *linkpb.Run
		Order *linkpb.Commit
		Own   []*linkpb.Shard
	}
	// Dismiss tells all ranks to end a run.
	Dismiss struct{ Attempt runner.Attempt }
	// Sweep kills the processes of a run whose ranks do not stay. Answered by Swept.
	Sweep struct {
		Run   *linkpb.Run
		Grace time.Duration // between SIGTERM and SIGKILL
	}
	// Clear removes the files of a run.
	Clear struct{ Run *linkpb.Run }
	// End sends the signal to the lane's processes, and SIGKILL after grace; a
	// second end can only shorten it. Answered by Gone.
	End struct {
		Signal syscall.Signal
		Grace  time.Duration
	}
	// Finish ends the keeper. Nothing follows.
	Finish struct{ Exit lane.Exit }
)

// TellKind separates the events that must reach Nomad from the status, of which only the newest matters.
type TellKind int

// The kinds.
const (
	TellAlways TellKind = iota
	TellBusy
	TellIdle
)
