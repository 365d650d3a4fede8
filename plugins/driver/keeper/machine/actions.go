package machine

import (
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// Action is an output of Machine.Apply. The keeper performs actions in order.
type Action interface{}

// The actions of a lane.
type (
	// Report sends a message to gangd.
	Report struct{ *linkpb.KeeperReport }
	// Tell adds a task event, which `nomad alloc status` shows.
	Tell struct {
		Message string
		Kind    TellKind
	}
	// Prepare waits until the GPUs are free, and starts a resident runner. Answered by Prepared.
	Prepare struct {
		For *linkpb.Run // what the lane was opened for
		// Parking offers the runner to park models.
		Parking bool
		// Again is true after a Reset.
		Again bool
	}
	// Reset removes every trace of a gang with overrides. It includes Clear.
	Reset struct{}
	// End sends the signal to the lane's processes, and SIGKILL after Grace. A
	// second End can only shorten that. Answered by Gone.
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

// The actions of a run.
type (
	// Prefetch downloads the checkpoint of a coming run. Answered by Prefetched.
	Prefetch Dispatch
	// DiscardPrefetch cancels that download and deletes its files.
	DiscardPrefetch struct{}
	// Dispatch hands a run to the ranks, with the checkpoint to resume from if the same model
	// made it. The run counts processes, not GPUs. Answered by Dispatched.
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
	// Dismiss tells all resident ranks to end a run.
	Dismiss struct{ Attempt runner.Attempt }
	// Sweep kills the processes of a run whose ranks are not resident. Answered by Swept.
	Sweep struct {
		Run   *linkpb.Run
		Grace time.Duration // between SIGTERM and SIGKILL
	}
	// Clear removes the files of a run.
	Clear struct{ Run *linkpb.Run }
	// LogExit records a withheld failure in the gang's log.
	LogExit struct{ Exited }
	// Pause freezes all processes of the lane. End kills them without a thaw.
	Pause struct {
		Run *linkpb.Run
		Why string
		At  time.Time
	}
	// Resume thaws them.
	Resume struct{ After time.Duration }
)

// The actions of a checkpoint.
type (
	// Ask sends a checkpoint order to all ranks.
	Ask struct{ Order runner.CheckpointOrder }
	// Upload makes the shard that a rank wrote durable. Answered by Uploaded.
	Upload struct {
		Run   *linkpb.Run
		Local int
		Shard runner.Checkpoint
	}
	// GiveUp cancels the uploads of shards. With Commits it also cancels a Commit and a Store,
	// which may cost a checkpoint. Each is still answered.
	GiveUp struct{ Commits bool }
	// Collect makes ranks with protocol "none" save their state, and after Release uploads what
	// each wrote. Answered by Uploaded, for each rank.
	Collect struct {
		Run  *linkpb.Run
		Step int
		// Round is repeated in the answers.
		Round int
		// Fallback is sent if the ranks handle it and not Signal; 0 is no signal.
		Signal, Fallback syscall.Signal
		// Withheld has bit N set if signal N must not be sent.
		Withheld uint64
		// SelfSaving is true if the program is known to save on its own schedule.
		SelfSaving bool
		// Last is true if the attempt ends with this checkpoint.
		Last bool
		// Passive only finds out whether the ranks handle Signal.
		Passive bool
		// CommittedStep is the step of the attempt's newest checkpoint, or 0.
		CommittedStep int
	}
	// Release lifts the barrier of the current Collect.
	Release struct {
		// Version is that of the status which the leader acted on.
		Version int64
		// Local leaves the save on the node's disk, instead of uploading it. Model is then the digest for its manifest.
		Local bool
		Model string
	}
	// Commit publishes the manifest of a gang checkpoint, with the shards in Own added to it,
	// and removes old checkpoints. Answered by Committed.
	Commit struct {
		Run   *linkpb.Run
		Order *linkpb.Commit
		Own   []*linkpb.Shard
	}
)

// Manifest returns the manifest to publish, and the checkpoints to keep beside it.
func (c Commit) Manifest() (m checkpoint.Manifest, keep []checkpoint.Point, err error) {
	own := make([]checkpoint.Shard, len(c.Own))
	for i, s := range c.Own {
		own[i] = checkpoint.Shard{Rank: int(s.GetRank()), Key: s.GetKey(), SHA256: s.GetSha256(), Bytes: s.GetBytes(), Name: s.GetName()}
	}
	return checkpoint.Decode(c.Order.GetManifest(), own, c.Order.GetKeep())
}

// The actions of a lane that parks models.
//
// A lane parks models if Prepare.Parking is set and every rank is then reported as
// Said{Message: runner.Hello{Parking: true}}. Each copy of a model goes through
//
//	OpenModel, runner.Load, MeasureModel, any number of runner.Wake, runner.Evict, CloseModel
type (
	// OpenModel leases a model's files, and creates its shared directory. Answered by ModelOpened.
	OpenModel struct {
		ID   int
		Name string
		// Version is the digest of the model's pin, or empty if it is not in the registry.
		Version string
	}
	// Broadcast sends a runner.Load, Wake or Evict to all ranks.
	Broadcast struct{ Message runner.Message }
	// MeasureModel finds the size of a model's shared directory. Answered by ModelMeasured.
	MeasureModel struct{ ID int }
	// CloseModel undoes OpenModel, even one that failed. Answered by ModelClosed.
	CloseModel struct{ ID int }
	// BeginSwitch directs the ranks' output to the log of a run.
	BeginSwitch struct{ Run *linkpb.Run }
)
