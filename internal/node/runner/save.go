package runner

import (
	"context"
	"log"
	"os"
	"sync"
	"time"
)

const (
	// maxWriting is how many shards a runner writes at one time. Beyond that, Save waits.
	maxWriting = 2

	// settleTimeout bounds how long the end of a run waits for shards that are still being written.
	settleTimeout = time.Minute
)

// saver writes one run's shards as the keeper orders them. Orders and steps arrive on different goroutines.
type saver struct {
	order   Order
	writing chan struct{} // shared by all runs of the runner
	report  func(Message)
	writes  sync.WaitGroup

	mu        sync.Mutex
	completed int             // steps
	asked     CheckpointOrder // the newest order that was not too late
	news      chan struct{}   // closed when asked changes
	taken     int             // the newest step of which there is a snapshot
	over      bool            // the run has ended: nothing is reported any more
}

func newSaver(order Order, writing chan struct{}, report func(Message)) *saver {
	s := &saver{order: order, writing: writing, report: report, news: make(chan struct{})}
	if order.Resume != nil {
		s.completed = order.Resume.Step
	}
	return s
}

// ordered takes the newest order. One that is told again, of a step whose shard is there or on its way, is not too late:
// all that it can change is whether the rank holds.
func (s *saver) ordered(order CheckpointOrder) {
	s.mu.Lock()
	completed := s.completed
	tooLate := order.AtStep <= completed && order.AtStep != s.taken
	if tooLate {
		order = CheckpointOrder{}
	}
	s.asked = order
	close(s.news)
	s.news = make(chan struct{})
	s.mu.Unlock()
	if tooLate {
		s.report(Checkpoint{Attempt: s.order.Attempt, I: completed})
	}
}

// Save implements Progress.
func (s *saver) Save(ctx context.Context, step int, snapshot func() []byte) error {
	if s.complete(step) {
		select {
		case s.writing <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		state := snapshot()
		s.writes.Go(func() {
			defer func() { <-s.writing }()
			s.write(step, state)
		})
	}
	return s.hold(ctx, step)
}

// complete reports whether a shard is due.
func (s *saver) complete(step int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.completed = step
	due := s.asked.AtStep == step
	if due {
		s.taken = step
	}
	return due
}

// hold waits as long as the newest order keeps the rank at this step.
func (s *saver) hold(ctx context.Context, step int) error {
	for {
		s.mu.Lock()
		held := s.asked.Hold && s.asked.AtStep == step
		news := s.news
		s.mu.Unlock()
		if !held {
			return context.Cause(ctx)
		}
		select {
		case <-news:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// write makes a shard durable and reports it. A run does not fail with its checkpoint: the keeper hears that there is
// none, and the log why.
func (s *saver) write(step int, state []byte) {
	shard, err := s.order.WriteShard(step, state)
	s.mu.Lock() // held while it reports, so that settle is not done before
	defer s.mu.Unlock()
	switch {
	case err != nil:
		log.Printf("gang %s attempt %d continues without a checkpoint: %v", s.order.Gang, s.order.Number, err)
		if s.taken == step {
			s.taken = 0
		}
		if !s.over {
			s.report(Checkpoint{Attempt: s.order.Attempt, I: s.completed})
		}
	case s.over:
		os.Remove(shard.Path) // nobody else will: it was never reported
	default:
		s.report(shard)
	}
}

// settle waits until all shards are reported. Those of a run that was cancelled are given up, and so are those that take
// too long.
func (s *saver) settle(ctx context.Context) {
	written := make(chan struct{})
	go func() {
		s.writes.Wait()
		close(written)
	}()
	timeout := time.NewTimer(settleTimeout)
	defer timeout.Stop()
	select {
	case <-written:
	case <-ctx.Done():
	case <-timeout.C:
		log.Printf("gang %s attempt %d: writing a checkpoint shard timed out after %v", s.order.Gang, s.order.Number, settleTimeout)
	}
	s.mu.Lock()
	s.over = true
	s.mu.Unlock()
}
