package runner

import (
	"context"
	"log"
	"os"
	"sync"
	"time"
)

const (
	// maxWriting is the number of shards that a runner writes concurrently. Beyond that, Save waits.
	maxWriting = 2

	// flushTimeout limits how long the end of a run waits for shards that are still being written.
	flushTimeout = time.Minute
)

// saver writes one run's shards as the keeper orders them. Orders and steps arrive on different goroutines.
type saver struct {
	order      Order
	writeSlots chan struct{} // semaphore for shard writes, shared by all runs of the runner
	report     func(Message)
	writes     sync.WaitGroup

	mu           sync.Mutex
	completed    int             // number of completed steps
	requested    CheckpointOrder // the newest order, or zero if that came too late
	changed      chan struct{}   // closed when requested changes
	snapshotStep int             // the newest step that has a snapshot
	ended        bool            // the run has ended, so nothing more is reported
}

func newSaver(order Order, writing chan struct{}, report func(Message)) *saver {
	s := &saver{order: order, writeSlots: writing, report: report, changed: make(chan struct{})}
	if order.Resume != nil {
		s.completed = order.Resume.Step
	}
	return s
}

// handleOrder applies the newest checkpoint order. A repeated order for a step whose shard is written or being
// written does not count as too late. It can only change whether the rank holds.
func (s *saver) handleOrder(order CheckpointOrder) {
	s.mu.Lock()
	completed := s.completed
	tooLate := order.AtStep <= completed && order.AtStep != s.snapshotStep
	if tooLate {
		order = CheckpointOrder{}
	}
	s.requested = order
	close(s.changed)
	s.changed = make(chan struct{})
	s.mu.Unlock()
	if tooLate {
		s.report(Checkpoint{Attempt: s.order.Attempt, I: completed})
	}
}

// Save implements Progress.
func (s *saver) Save(ctx context.Context, step int, snapshot func() []byte) error {
	if s.recordStep(step) {
		select {
		case s.writeSlots <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		state := snapshot()
		s.writes.Go(func() {
			defer func() { <-s.writeSlots }()
			s.write(step, state)
		})
	}
	return s.waitWhileHeld(ctx, step)
}

// recordStep records that a step is complete, and reports whether a shard is due.
func (s *saver) recordStep(step int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.completed = step
	due := s.requested.AtStep == step
	if due {
		s.snapshotStep = step
	}
	return due
}

// waitWhileHeld waits as long as the newest order keeps the rank at this step (see CheckpointOrder.Hold).
func (s *saver) waitWhileHeld(ctx context.Context, step int) error {
	for {
		s.mu.Lock()
		held := s.requested.Hold && s.requested.AtStep == step
		changed := s.changed
		s.mu.Unlock()
		if !held {
			return context.Cause(ctx)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// write makes a shard durable and reports it. A failed write does not fail the run: the keeper is told that there is
// no shard, and the error is logged.
func (s *saver) write(step int, state []byte) {
	shard, err := s.order.WriteShard(step, state)
	s.mu.Lock() // held while reporting, so that flush cannot return first
	defer s.mu.Unlock()
	switch {
	case err != nil:
		log.Printf("gang %s attempt %d continues without a checkpoint: %v", s.order.Gang, s.order.Number, err)
		if s.snapshotStep == step {
			s.snapshotStep = 0
		}
		if !s.ended {
			s.report(Checkpoint{Attempt: s.order.Attempt, I: s.completed})
		}
	case s.ended:
		os.Remove(shard.Path) // never reported, so the keeper will not remove it
	default:
		s.report(shard)
	}
}

// flush waits until all shards are reported. It abandons them if the run was cancelled, or after flushTimeout.
func (s *saver) flush(ctx context.Context) {
	written := make(chan struct{})
	go func() {
		s.writes.Wait()
		close(written)
	}()
	timeout := time.NewTimer(flushTimeout)
	defer timeout.Stop()
	select {
	case <-written:
	case <-ctx.Done():
	case <-timeout.C:
		log.Printf("gang %s attempt %d: writing a checkpoint shard timed out after %v", s.order.Gang, s.order.Number, flushTimeout)
	}
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
}
