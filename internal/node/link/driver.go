package link

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// driverStream is the stream of a host's driver plugin.
type driverStream struct {
	lifetime
	// downloads and checks are queues of orders to send. downloads holds only the latest unsent order. checks also
	// carries decode jobs.
	downloads, checks chan *linkpb.NodeOrder
	hello             atomic.Pointer[linkpb.NodeHello]
}

// registerDriver registers a new stream as the host's latest, and emits its hello.
func (s *Server) registerDriver(ctx context.Context, h *host, hello *linkpb.NodeHello) *driverStream {
	stream := &driverStream{lifetime: newLifetime(ctx), downloads: make(chan *linkpb.NodeOrder, 1), checks: make(chan *linkpb.NodeOrder, maxChecks+MaxDecoders)}
	stream.hello.Store(hello)
	s.eventMu.Lock()
	defer s.eventMu.Unlock()
	s.mu.Lock()
	if h.driver != nil {
		stream.replace(h.driver.lifetime)
	}
	h.driver = stream
	s.mu.Unlock()
	s.observe(DriverHello{hello, time.Now()})
	return stream
}

// observeDriver emits an event of a driver plugin, if its stream is the host's latest.
func (s *Server) observeDriver(h *host, stream *driverStream, event Event) {
	s.eventMu.Lock()
	defer s.eventMu.Unlock()
	s.mu.Lock()
	latest := h.driver == stream
	s.mu.Unlock()
	if latest {
		s.observe(event)
	}
}

// unregisterDriver emits DriverGone for an ended stream, if it is the host's latest.
func (s *Server) unregisterDriver(h *host, stream *driverStream) {
	s.eventMu.Lock()
	defer s.eventMu.Unlock()
	s.mu.Lock()
	latest := h.driver == stream
	if latest {
		h.driver = nil
	}
	uuids := slices.Clone(h.uuids)
	s.mu.Unlock()
	if latest {
		s.observe(DriverGone{uuids})
	}
}
