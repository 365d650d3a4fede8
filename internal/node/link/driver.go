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
	// downloads holds only the next order.
	downloads, checks chan *linkpb.NodeOrder
	hello             atomic.Pointer[linkpb.NodeHello]
}

// driverUp makes a new stream the host's latest, and observes its hello.
func (s *Server) driverUp(ctx context.Context, h *host, hello *linkpb.NodeHello) *driverStream {
	stream := &driverStream{lifetime: newLifetime(ctx), downloads: make(chan *linkpb.NodeOrder, 1), checks: make(chan *linkpb.NodeOrder, maxChecks+MaxDecoders)}
	stream.hello.Store(hello)
	s.tell.Lock()
	defer s.tell.Unlock()
	s.mu.Lock()
	if h.driver != nil {
		stream.replace(h.driver.lifetime)
	}
	h.driver = stream
	s.mu.Unlock()
	s.observe(DriverHello{hello, time.Now()})
	return stream
}

// observeDriver observes an event of a driver plugin, if its stream is the host's latest.
func (s *Server) observeDriver(h *host, stream *driverStream, event Event) {
	s.tell.Lock()
	defer s.tell.Unlock()
	s.mu.Lock()
	latest := h.driver == stream
	s.mu.Unlock()
	if latest {
		s.observe(event)
	}
}

// driverGone observes the end of a stream, if it is the latest.
func (s *Server) driverGone(h *host, stream *driverStream) {
	s.tell.Lock()
	defer s.tell.Unlock()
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
