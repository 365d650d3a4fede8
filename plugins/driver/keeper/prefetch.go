package keeper

import (
	"context"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// download is a restore that runs in the background.
type download struct {
	run    *linkpb.Run
	cancel context.CancelFunc
	done   chan struct{}
	result fetched
	err    error
}

func (d *download) wait() (fetched, error) {
	<-d.done
	return d.result, d.err
}

// download returns the download of a run's checkpoint, and starts it if necessary. That
// cancels the lane's previous download and deletes its files. It does not block.
func (r *ranks) download(ctx context.Context, a machine.Dispatch) *download {
	r.mu.Lock()
	defer r.mu.Unlock()
	previous := r.downloading
	if previous != nil && machine.AttemptOf(previous.run) == machine.AttemptOf(a.Run) && previous.run.GetResume() == a.Run.GetResume() {
		return previous
	}
	ctx, cancel := context.WithCancel(ctx)
	d := &download{run: a.Run, cancel: cancel, done: make(chan struct{})}
	r.downloading = d
	go func() {
		defer close(d.done)
		defer cancel()
		if previous != nil {
			r.discard(previous)
		}
		ctx := r.awaitStore(ctx, a.Run, false)
		if d.result, d.err = r.restore(ctx, a); d.err == nil {
			d.err = r.fetchOutputs(ctx, a.Run)
		}
	}()
	return d
}

func (r *ranks) discard(d *download) {
	d.cancel()
	f, _ := d.wait()
	if f.dir != "" {
		r.removeDir(f.dir)
	}
	if len(d.run.GetPipeline()) > 0 {
		r.removeDir(runInputDir(d.run))
	}
}

func (r *ranks) prefetch(ctx context.Context, a machine.Prefetch) {
	d := r.download(ctx, machine.Dispatch(a))
	go func() {
		_, err := d.wait()
		r.post(machine.Prefetched{Run: a.Run, Err: err})
	}()
}
