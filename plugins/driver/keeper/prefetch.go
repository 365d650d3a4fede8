package keeper

import (
	"context"
	"errors"
	"os"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// Before a gang runs, all of its lanes download its checkpoint and inputs at the same time. A lane
// stays idle meanwhile, and the Run order that follows finds the files in place.

type (
	// Prefetch is the action that downloads the checkpoint of a coming run. Answered by Prefetched.
	Prefetch Dispatch
	// DiscardPrefetch is the action that cancels that download and deletes its files.
	DiscardPrefetch struct{}
	// Prefetched is the event that the download has ended.
	Prefetched struct {
		Run *linkpb.Run
		Err error
	}
)

func (m *Machine) prefetch(run *linkpb.Run) {
	if m.state != linkpb.LaneState_LANE_STATE_IDLE {
		return
	}
	if why := checkWorld(run, m.ranks, m.gpusPerRank); why != "" {
		m.reportPrefetch(run, errors.New(why))
		return
	}
	m.prefetching = ofProcesses(run, m.gpusPerRank)
	m.do(Prefetch{m.prefetching, m.digest, m.resumeShards})
}

func (m *Machine) prefetched(e Prefetched) {
	if e.Run == m.prefetching && m.ending == nil {
		m.reportPrefetch(e.Run, e.Err)
	}
}

// reportPrefetch needs no replay: the leader repeats its order after a reconnect.
func (m *Machine) reportPrefetch(run *linkpb.Run, err error) {
	report := &linkpb.Prefetched{Gang: run.GetGang(), Attempt: run.GetAttempt()}
	if err != nil {
		report.Error, report.Unusable = clip(err.Error(), maxMessageBytes), errors.Is(err, checkpoint.ErrUnusable)
		report.Damaged = errors.Is(err, blob.ErrDamaged) || errors.Is(err, blob.ErrNotFound)
		report.BadInput = errors.Is(err, errInput)
	}
	m.do(Report{&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Prefetched{Prefetched: report}}})
}

func (m *Machine) discardPrefetch(y *linkpb.Yield) {
	if m.prefetching != nil && attemptOf(m.prefetching) == attemptOf(y) {
		m.prefetching = nil
		m.do(DiscardPrefetch{})
	}
}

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
func (r *ranks) download(ctx context.Context, a Dispatch) *download {
	r.mu.Lock()
	defer r.mu.Unlock()
	previous := r.downloading
	if previous != nil && attemptOf(previous.run) == attemptOf(a.Run) && previous.run.GetResume() == a.Run.GetResume() {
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
		r.removeDownload(f.dir)
	}
	if len(d.run.GetPipeline()) > 0 {
		r.removeDownload(runInputDir(d.run))
	}
}

func (r *ranks) removeDownload(dir string) {
	task, err := os.OpenRoot(r.cfg.TaskDir)
	if err == nil {
		err = errors.Join(task.RemoveAll(dir), task.Close())
	}
	if err != nil {
		r.log.Warn("failed to delete a download", "dir", dir, "error", err)
	}
}

func (r *ranks) prefetch(ctx context.Context, a Prefetch) {
	d := r.download(ctx, Dispatch(a))
	go func() {
		_, err := d.wait()
		r.post(Prefetched{a.Run, err})
	}()
}
