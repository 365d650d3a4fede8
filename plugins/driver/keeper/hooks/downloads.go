package hooks

import (
	"context"
	"encoding/json"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/plugins/driver/keeper/checkpoints"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// Downloads fetches a run's checkpoint and the outputs of its dependencies. It can start ahead of the run.
type Downloads struct {
	launch.RunOnly
	Lane       lane.Config
	AwaitStore AwaitStore
	Log        hclog.Logger

	bytes  atomic.Int64
	mu     sync.Mutex
	latest *download
}

type download struct {
	run      *linkpb.Run
	cancel   context.CancelFunc
	done     chan struct{}
	restored checkpoints.Restored
	pipeline gang.PipelineRun
	err      error
}

func (h *Downloads) PrepareRun(ctx context.Context, d *launch.RunDraft) error {
	dl := h.start(ctx, d.Dispatch, d.Task)
	d.OnCleanup(func() { h.discard(dl, d.Task) })
	<-dl.done
	d.Restored = dl.restored
	d.Pipeline = dl.pipeline
	return dl.err
}

// Prefetch starts the download for an upcoming run. If a is the zero value, it only discards the previous download.
func (h *Downloads) Prefetch(ctx context.Context, a machine.Prefetch, task taskdir.Dir) (wait func() error) {
	dl := h.start(ctx, machine.Dispatch(a), task)
	return func() error {
		<-dl.done
		return dl.err
	}
}

// Bytes returns the total number of bytes downloaded for all runs.
func (h *Downloads) Bytes() int64 { return h.bytes.Load() }

// start returns a run's download without blocking. If it has to start the download, it discards the previous one.
func (h *Downloads) start(ctx context.Context, a machine.Dispatch, task taskdir.Dir) *download {
	h.mu.Lock()
	defer h.mu.Unlock()
	previous := h.latest
	if previous != nil && machine.AttemptOf(previous.run) == machine.AttemptOf(a.Run) && previous.run.GetResume() == a.Run.GetResume() {
		return previous
	}
	ctx, cancel := context.WithCancel(blob.WithProgress(h.AwaitStore(ctx, a.Run), &h.bytes))
	dl := &download{run: a.Run, cancel: cancel, done: make(chan struct{})}
	h.latest = dl
	go func() {
		defer close(dl.done)
		defer cancel()
		if previous != nil {
			h.discard(previous, task)
		}
		dl.restored, dl.err = checkpoints.Restore(ctx, h.Lane, task, a, spool.CheckpointCopies{Alloc: h.Lane.AllocDir})
		if dl.err == nil && len(a.Run.GetPipeline()) > 0 {
			dl.err = json.Unmarshal(a.Run.GetPipeline(), &dl.pipeline)
		}
		if dl.err == nil && len(dl.pipeline.Inputs) > 0 {
			dl.err = fetchOutputs(ctx, a.Run, task, dl.pipeline.Inputs)
		}
	}()
	return dl
}

// discard cancels a download and deletes its files.
func (h *Downloads) discard(dl *download, task taskdir.Dir) {
	dl.cancel()
	<-dl.done
	if dl.restored.Dir != "" {
		task.Remove(h.Log, dl.restored.Dir)
	}
	if len(dl.run.GetPipeline()) > 0 {
		task.Remove(h.Log, taskdir.RunInputs(dl.run))
	}
}
