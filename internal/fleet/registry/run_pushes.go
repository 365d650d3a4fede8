package registry

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
)

const (
	// maxRunPushes limits the concurrent pushes from runs, and with them the leader's memory and CPU time for copying.
	maxRunPushes = 2
	// runPushIdleTimeout is how long a push continues without a request for it.
	runPushIdleTimeout = 2 * time.Minute
)

// PushFromRun copies files of a gang into a version. The copy runs in the background, so the caller must repeat the
// request until the status has a version. After an interruption or a failover, that stores only the missing pieces.
func (r *Registry) PushFromRun(ctx context.Context, push catalog.RunPush) (catalog.RunPushStatus, error) {
	if err := catalog.CheckName(push.Name); err != nil {
		return catalog.RunPushStatus{}, err
	}
	push.Path = path.Clean(push.Path)
	if !filepath.IsLocal(push.Path) {
		return catalog.RunPushStatus{}, gang.RefuseField("path", "%.200q must be relative to the gang's output, and stay inside it", push.Path)
	}
	t, err := r.awaitTerm(ctx)
	if err != nil {
		return catalog.RunPushStatus{}, err
	}
	return t.runPushes.await(ctx, push)
}

// runPushes runs the pushes from runs during one term. A job lasts only while requests ask for it, so that a push
// that its user interrupts during the copy does not create a version.
type runPushes struct {
	termCtx context.Context
	content *contentStore
	running sync.WaitGroup

	mu   sync.Mutex
	jobs map[string]*runPushJob
}

// runPushJob is a push that is running, or whose result no request has received yet.
type runPushJob struct {
	catalog.RunPush
	key string
	// idle cancels and forgets the job. Each request resets it.
	idle *time.Timer
	// requested is an unbuffered channel, to which each request offers a value while it waits.
	requested         chan struct{}
	bytes, totalBytes atomic.Int64

	done     chan struct{}
	version  catalog.Version
	warnings []string
	err      error
}

func newRunPushes(termCtx context.Context, content *contentStore) *runPushes {
	return &runPushes{termCtx: termCtx, content: content, jobs: map[string]*runPushJob{}}
}

// await starts a push unless it is running, and returns its result. If that takes long, it returns the progress.
func (p *runPushes) await(ctx context.Context, push catalog.RunPush) (catalog.RunPushStatus, error) {
	job, err := p.findOrStart(push)
	if err != nil {
		return catalog.RunPushStatus{}, err
	}
	if job == nil {
		return catalog.RunPushStatus{Waiting: fmt.Sprintf("%d other pushes from runs are in progress", maxRunPushes)}, nil
	}
	for timeout := time.After(pollWait); ; {
		select {
		case job.requested <- struct{}{}:
		case <-job.done:
			p.forget(job)
			return job.result()
		case <-timeout:
			return catalog.RunPushStatus{Bytes: job.bytes.Load(), TotalBytes: job.totalBytes.Load()}, nil
		case <-ctx.Done():
			return catalog.RunPushStatus{}, ctx.Err()
		}
	}
}

// findOrStart returns the job of a push, or nil if too many others are running.
func (p *runPushes) findOrStart(push catalog.RunPush) (*runPushJob, error) {
	key := fmt.Sprintf("%q %q %q %t %t %q", push.Name, push.Gang.ID, push.Path, push.Partial, push.Repair, push.Include)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.termCtx.Err() != nil {
		return nil, gang.ErrNotLeading
	}
	if job := p.jobs[key]; job != nil {
		job.idle.Reset(runPushIdleTimeout)
		return job, nil
	}
	if p.unfinished() >= maxRunPushes {
		return nil, nil
	}
	job := &runPushJob{RunPush: push, key: key, requested: make(chan struct{}), done: make(chan struct{})}
	ctx, cancel := context.WithCancel(p.termCtx)
	job.idle = time.AfterFunc(runPushIdleTimeout, func() {
		cancel()
		p.forget(job)
	})
	p.jobs[key] = job
	p.running.Go(func() {
		defer cancel()
		p.run(ctx, job)
	})
	return job, nil
}

// unfinished counts the running jobs. The caller holds p.mu.
func (p *runPushes) unfinished() (n int) {
	for _, job := range p.jobs {
		select {
		case <-job.done:
		default:
			n++
		}
	}
	return n
}

func (p *runPushes) run(ctx context.Context, job *runPushJob) {
	job.err = p.content.pushFromRun(ctx, job)
	if job.err != nil && ctx.Err() != nil {
		job.err = gang.ErrNotLeading
	}
	p.content.holds.release(job)
	mailbox.Notify(p.content.removed) // a garbage collection may have stopped at the job's pieces
	close(job.done)
}

func (p *runPushes) forget(job *runPushJob) {
	p.mu.Lock()
	defer p.mu.Unlock()
	job.idle.Stop()
	if p.jobs[job.key] == job {
		delete(p.jobs, job.key)
	}
}

// wait returns once all jobs have ended. The term must have ended.
func (p *runPushes) wait() {
	p.mu.Lock() // a request that has seen the term before its end may be starting a job
	defer p.mu.Unlock()
	p.running.Wait()
}

func (j *runPushJob) result() (catalog.RunPushStatus, error) {
	switch {
	case errors.Is(j.err, gang.ErrNotNow):
		return catalog.AwaitingUpload(j.Gang.ID), nil
	case j.err != nil:
		return catalog.RunPushStatus{}, j.err
	}
	return catalog.RunPushStatus{Version: &j.version, Bytes: j.bytes.Load(), TotalBytes: j.totalBytes.Load(), Warnings: j.warnings}, nil
}
