package service

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/video"
)

// kind of task; each has its own workers, so that none waits for another kind.
type kind int

const (
	reviews kind = iota
	starts
	stops       // wait for nothing but the scheduler: who cancels wants that at once
	validations // wait in queues of their own, by rank
	lookups
	blobs
	mail
	kinds
)

// workers are how many tasks of a kind are done at one time.
var workers = [kinds]int{reviews: 64, starts: 32, stops: 32, validations: math.MaxInt, lookups: 32, blobs: 32, mail: 512}

// pool does tasks beside the desk: those of one video one after another. What waits is bounded by
// the videos that there are.
type pool struct {
	ctx  context.Context
	done sync.WaitGroup

	mu      sync.Mutex
	waiting [kinds][]task
	running [kinds]int
	busy    map[video.ID]bool
}

type task struct {
	kind  kind
	video video.ID // empty where the order does not matter
	do    func(context.Context)
}

func newPool(ctx context.Context) *pool { return &pool{ctx: ctx, busy: make(map[video.ID]bool)} }

func (p *pool) add(t task) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting[t.kind] = append(p.waiting[t.kind], t)
	p.start(t.kind)
}

// start begins what may begin of a kind. The caller holds mu.
func (p *pool) start(k kind) {
	for p.running[k] < workers[k] && p.ctx.Err() == nil {
		i := slices.IndexFunc(p.waiting[k], func(t task) bool { return !p.busy[t.video] })
		if i < 0 {
			return
		}
		all := p.waiting[k]
		t := all[i]
		copy(all[1:], all[:i]) // there may be very many behind it, and are few before it
		p.waiting[k] = all[1:]
		all[0] = task{}
		p.running[k]++
		if t.video != "" {
			p.busy[t.video] = true
		}
		p.done.Go(func() {
			t.do(p.ctx)
			p.ended(t)
		})
	}
}

func (p *pool) ended(t task) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running[t.kind]--
	delete(p.busy, t.video)
	for k := range kinds { // one of another kind may have waited for this video
		p.start(k)
	}
}

// wait returns once all tasks have ended, or with false after a time: none whose context has ended
// may change anything, and what does not heed that is not to keep this agent from leading again.
func (p *pool) wait(limit time.Duration) bool {
	ended := make(chan struct{})
	go func() {
		p.done.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		return true
	case <-time.After(limit):
		return false
	}
}
