package service

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/video"
)

// taskKind is a class of task. Each kind has its own workers, so that a slow kind does not block the others.
type taskKind int

const (
	reviewTask taskKind = iota
	submitTask
	cancelTask     // separate from submissions, so that cancellation is prompt
	validationTask // unlimited here, because they wait in their own priority queues
	lookupTask
	blobTask
	webhookTask
	numTaskKinds
)

// workerLimits is the maximum number of concurrent tasks of each kind.
var workerLimits = [numTaskKinds]int{reviewTask: 64, submitTask: 32, cancelTask: 32, validationTask: math.MaxInt, lookupTask: 32, blobTask: 32, webhookTask: 512}

// pool runs slow tasks outside the state machine's loop. Its queues have no limit, because the number of videos bounds them.
//
// Invariant: at most one task per video runs at a time, and at most workerLimits[k] tasks of kind k.
type pool struct {
	ctx   context.Context
	tasks sync.WaitGroup

	mu      sync.Mutex
	waiting [numTaskKinds][]task
	running [numTaskKinds]int
	busy    map[video.ID]bool
}

type task struct {
	kind  taskKind
	video video.ID // empty if the task need not be serialized with others
	do    func(context.Context)
}

func newPool(ctx context.Context) *pool { return &pool{ctx: ctx, busy: make(map[video.ID]bool)} }

func (p *pool) add(t task) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting[t.kind] = append(p.waiting[t.kind], t)
	p.start(t.kind)
}

// start launches the waiting tasks of a kind, while it has free workers and their videos are idle. The caller holds mu.
func (p *pool) start(k taskKind) {
	for p.running[k] < workerLimits[k] && p.ctx.Err() == nil {
		i := slices.IndexFunc(p.waiting[k], func(t task) bool { return !p.busy[t.video] })
		if i < 0 {
			return
		}
		queue := p.waiting[k]
		t := queue[i]
		copy(queue[1:], queue[:i]) // shift the few tasks before it, rather than the many after it
		p.waiting[k] = queue[1:]
		queue[0] = task{}
		p.running[k]++
		if t.video != "" {
			p.busy[t.video] = true
		}
		p.tasks.Go(func() {
			t.do(p.ctx)
			p.finish(t)
		})
	}
}

func (p *pool) finish(t task) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running[t.kind]--
	delete(p.busy, t.video)
	for k := range numTaskKinds { // a task of another kind may have been waiting for this video
		p.start(k)
	}
}

// wait blocks until all tasks have returned, and returns false if the timeout passes first. A task must change
// nothing once its context has ended, and one that ignores its context must not keep this agent from leading again.
func (p *pool) wait(timeout time.Duration) bool {
	allReturned := make(chan struct{})
	go func() {
		p.tasks.Wait()
		close(allReturned)
	}()
	select {
	case <-allReturned:
		return true
	case <-time.After(timeout):
		return false
	}
}
