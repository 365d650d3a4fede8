package plugin

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/retry"
)

// backoff holds the delays before a streaming method that returned early is called again. They double from first to longest.
type backoff struct {
	first, longest time.Duration
}

var defaultBackoff = backoff{first: time.Second, longest: 30 * time.Second}

// streamSupervisor keeps the streams to Nomad open by restarting the plugin methods that feed them.
type streamSupervisor struct {
	logger  hclog.Logger
	backoff backoff
}

// supervise calls serve, and calls it again after a backoff whenever it returns before ctx ends. The stream stays
// open meanwhile, so that Nomad keeps the last reported state. If the stream ended, Nomad would drop the plugin's
// devices.
func (s streamSupervisor) supervise(ctx context.Context, name string, serve func(context.Context) error) error {
	delays := retry.Exponential(s.backoff.first, s.backoff.longest)
	for {
		started := time.Now()
		err := serve(ctx)
		if ctx.Err() != nil {
			return wireError(ctx, ctx.Err())
		}
		if time.Since(started) > s.backoff.longest {
			delays.Reset()
		}
		pause := delays.NextBackOff()
		s.logger.Error(name+" stream ended unexpectedly; restarting it and keeping its last report",
			"error", err, "pause", pause.String())
		if retry.Sleep(ctx, pause) != nil {
			return wireError(ctx, ctx.Err())
		}
	}
}

// sender serializes the messages of one stream, and drops them after the RPC has ended. A plugin may report from any
// goroutine, at any time.
type sender[M proto.Message] struct {
	mu     sync.Mutex
	send   func(M) error
	last   M
	sent   bool
	closed bool
}

// sendAlways sends message. A failed send ends the stream, which the plugin detects through its context.
func (s *sender[M]) sendAlways(message M) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deliver(message)
}

// sendIfChanged sends message unless it equals the previous one. Each message makes Nomad register its node again.
func (s *sender[M]) sendIfChanged(message M) {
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
