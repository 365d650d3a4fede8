package plugin

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/retry"
)

// pauses are the waits before a part of a plugin that ended too early is
// called again: they double from first to longest.
type pauses struct {
	first, longest time.Duration
}

var usualPauses = pauses{first: time.Second, longest: 30 * time.Second}

// holder keeps the streams open on which Nomad waits for a plugin's word.
type holder struct {
	logger hclog.Logger
	pauses pauses
}

// hold calls serve until ctx ends, and again after a pause when it returns
// before. The stream stays open meanwhile, so that Nomad keeps the last state
// it was told: an ended stream would cost the plugin its devices.
func (h holder) hold(ctx context.Context, name string, serve func(context.Context) error) error {
	delays := retry.Exponential(h.pauses.first, h.pauses.longest)
	for {
		began := time.Now()
		err := serve(ctx)
		if ctx.Err() != nil {
			return wireError(ctx, ctx.Err())
		}
		if time.Since(began) > h.pauses.longest {
			delays.Reset()
		}
		pause := delays.NextBackOff()
		h.logger.Error(name+" stream ended unexpectedly; restarting it and keeping its last report",
			"error", err, "pause", pause.String())
		if retry.Sleep(ctx, pause) != nil {
			return wireError(ctx, ctx.Err())
		}
	}
}

// sender serialises the messages of one stream, and stops with its call: a
// plugin may report from any goroutine, at any time.
type sender[M proto.Message] struct {
	mu     sync.Mutex
	send   func(M) error
	last   M
	sent   bool
	closed bool
}

// always sends message. A failed send is the end of the stream, of which the
// plugin hears by its context.
func (s *sender[M]) always(message M) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deliver(message)
}

// changed sends message unless it says what the last one said: for each
// message Nomad registers its node anew.
func (s *sender[M]) changed(message M) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sent && proto.Equal(s.last, message) {
		return
	}
	s.deliver(message)
}

func (s *sender[M]) deliver(message M) {
	if s.closed {
		return
	}
	if err := s.send(message); err != nil {
		s.closed = true
		return
	}
	s.last = message
	s.sent = true
}

// close makes later reports do nothing; gRPC forbids sending after a call has ended.
func (s *sender[M]) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
}
