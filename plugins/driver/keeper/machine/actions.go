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
	// EmitTaskEvent adds a Nomad task event, which `nomad alloc status` shows.
	EmitTaskEvent struct {
		Message string
		Kind    TaskEventKind
	}
	// Prepare waits until the GPUs are free, and starts a resident runner. Its result is a Prepared event.
	Prepare struct {
		For *linkpb.Run // the run that the lane was opened for
		// Parking is true if the runner is offered the option to park models.
		Parking bool
		// AfterReset is true if the lane is being prepared again after a Reset.
		AfterReset bool
	}
	// Reset removes every trace of a gang with overrides. It includes Clear.
	Reset struct{}
	// Terminate sends Signal to the lane's processes, and SIGKILL after Grace. A second Terminate can only shorten
	// the grace period. Its result is a ProcessesGone event.
	Terminate struct {
		Signal syscall.Signal
		Grace  time.Duration
	}
	// Finish makes the keeper exit. It is the last action.
	Finish struct{ Exit lane.Exit }
)

// TaskEventKind distinguishes the task events that must reach Nomad from status updates, of which only the newest matters.
type TaskEventKind int

// TaskEventAlways is always delivered. TaskEventBusy and TaskEventIdle are status updates, which a newer one may replace.
const (
	TaskEventAlways TaskEventKind = iota
	TaskEventBusy
	TaskEventIdle
)

// The actions of a run.
type (
	// Prefetch downloads the checkpoint of an upcoming run. Its result is a Prefetched event.
	Prefetch Dispatch
	// DiscardPrefetch cancels a Prefetch, and deletes its files.
	DiscardPrefetch struct{}
	// Dispatch sends a run to the ranks, with the checkpoint to resume from if the same model made it. The rank
	// numbers in Run count processes, not GPUs. Its result is a Dispatched event.
	Dispatch struct {
		Run    *linkpb.Run
		Model  string
		Shards runner.ShardSelection
	}
	// Store makes the results of a run durable. Its result is a Stored event.
	Store struct {
		Run     *linkpb.Run
		Results []runner.Result // indexed by local rank
		Grace   time.Duration   // the grace period of a program that is still running
	}
	// CancelRun orders all resident ranks to end a run.
	CancelRun struct{ Attempt runner.Attempt }
	// KillRun kills the processes of a run whose ranks are not resident. Its result is a RunKilled event.
	KillRun struct {
		Run   *linkpb.Run
		Grace time.Duration // between SIGTERM and SIGKILL
	}
	// Clear removes the files of a run.
	Clear struct{ Run *linkpb.Run }
	// LogExit records a rank's exit in the gang's log, although the exit is not reported to the leader at this point.
	LogExit struct{ Exited }
	// Pause freezes all processes of the lane. Terminate kills frozen processes without letting them run again.
	Pause struct {
		Run    *linkpb.Run
		Reason string
		At     time.Time
	}
	// Resume thaws the processes that Pause has frozen.
	Resume struct{ After time.Duration }
)

// The actions of a checkpoint.
type (
	// RequestCheckpoint sends a checkpoint order to all ranks.
	RequestCheckpoint struct{ Order runner.CheckpointOrder }
	// Upload makes the shard that a rank wrote durable. Its result is an Uploaded event.
	Upload struct {
		Run   *linkpb.Run
		Local int
		Shard runner.Checkpoint
	}
	// CancelUploads cancels the uploads of shards. With Commits, it also cancels a Commit and a Store, which may lose
	// a checkpoint. Each cancelled action still produces its result event.
	CancelUploads struct{ Commits bool }
	// Collect makes ranks with protocol "none" save their state, and after Release uploads what each wrote. Its
	// result is an Uploaded event for each rank.
	Collect struct {
		Run  *linkpb.Run
		Step int
		// Round is copied into the resulting events.
		Round int
		// Signal is the checkpoint signal. Fallback is sent instead if the ranks have a handler only for Fallback. 0
		// means no signal.
		Signal, Fallback syscall.Signal
		// Withheld has bit N set if signal N must not be sent.
		Withheld uint64
		// SelfSaving is true if the program is known to save on its own schedule.
		SelfSaving bool
		// Last is true if the attempt ends with this checkpoint.
		Last bool
		// Passive sends no signal, and only checks whether the ranks handle Signal.
		Passive bool
		// CommittedStep is the step of the attempt's newest checkpoint, or 0.
		CommittedStep int
	}
	// Release lets the current Collect proceed to its upload.
	Release struct {
		// Version is the version of the save status that the leader acted on.
		Version int64
		// Local leaves the save on the node's disk, instead of uploading it. Model is then the digest for its manifest.
		Local bool
		Model string
	}
	// Commit publishes the manifest of a gang checkpoint, with the shards in Own added to it, and removes old
	// checkpoints. Its result is a Committed event.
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
// A lane parks models if Prepare.Parking is set and every rank then sends RankMessage{Message: runner.Hello{Parking:
// true}}. Each copy of a model goes through these steps:
//
//	OpenModel, runner.Load, MeasureModel, any number of runner.Wake, runner.Evict, CloseModel
type (
	// OpenModel leases a model's files, and creates its shared directory. Its result is a ModelOpened event.
	OpenModel struct {
		ID   int
		Name string
		// Version is the digest of the model's pin, or empty if it is not in the registry.
		Version string
	}
	// Broadcast sends a runner.Load, Wake or Evict to all ranks.
	Broadcast struct{ Message runner.Message }
	// MeasureModel measures the size of a model's shared directory. Its result is a ModelMeasured event.
	MeasureModel struct{ ID int }
	// CloseModel undoes OpenModel, even if that failed. Its result is a ModelClosed event.
	CloseModel struct{ ID int }
	// BeginSwitch directs the ranks' output to the log of a run.
	BeginSwitch struct{ Run *linkpb.Run }
)
