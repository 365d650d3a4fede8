package link

import (
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// writer is the gangd side of one stream.
type writer[O any] struct {
	// ctx ends with the stream, or with the token that it came with, or when its handler cancels it.
	ctx  context.Context
	send func(*O) error
	// orders and requests, for checks or exec sessions, are sent on; nil where there are none.
	orders, requests <-chan *O
	// restart is what restarted returned before the first word of the stream was
	// told to anybody, so that no hello is said to a follower alone.
	restart <-chan struct{}
	leader  func(*linkpb.Leader) *O
	// renew gives what is said each renewInterval, and when ask has something.
	// Where it is nil, that is who leads.
	renew func(l *linkpb.Leader, wantAnswer bool) *O
	ask   <-chan struct{}
	// unasked is how many renewals want no answer after the client was heard.
	unasked int
	// heard is set when something comes; nil for a device plugin, which has said all.
	heard *atomic.Bool
	// reconnectDelay is that of the client's host.
	reconnectDelay time.Duration
	// timer may be nil if the stream's renewals are never postponed.
	timer *renewalTimer
}

// renewalTimer times the renewals that an agent sends unasked. The zero value is ready for start.
type renewalTimer struct {
	timer     atomic.Pointer[time.Timer]
	postponed atomic.Bool // since it last fired
}

func (r *renewalTimer) start(after time.Duration) *time.Timer {
	timer := time.NewTimer(after)
	r.timer.Store(timer)
	return timer
}

// postpone notes that the client was renewed on request. It wakes no goroutine.
func (r *renewalTimer) postpone(by time.Duration) {
	if timer := r.timer.Load(); timer != nil {
		r.postponed.Store(true)
		timer.Reset(by)
	}
}

// sharedSender lets several goroutines send on a stream, until its handler returns.
type sharedSender[O any] struct {
	mu     sync.Mutex
	stream interface{ Send(*O) error } // nil once closed
}

func (s *sharedSender[O]) send(order *O) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream == nil {
		return io.EOF
	}
	return s.stream.Send(order)
}

func (s *sharedSender[O]) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stream = nil
}

// sendLoop sends the leader at the start and on each change, the queued orders, and a renewal
// every renewInterval unless that is postponed.
func sendLoop[O any](s *Server, w writer[O]) error {
	leader, changed := s.leaderNow()
	first := proto.CloneOf(leader)
	first.ReconnectDelayMillis = uint32(w.reconnectDelay.Milliseconds())
	err := w.send(w.leader(first))
	if w.renew == nil {
		w.renew = func(l *linkpb.Leader, _ bool) *O { return w.leader(l) }
	}
	if w.timer == nil {
		w.timer = new(renewalTimer)
	}
	// A random phase spreads out streams that connected together.
	renewal := w.timer.start(rand.N(s.renewEvery))
	defer renewal.Stop()
	for quiet := 0; err == nil; {
		select {
		case <-renewal.C:
			if w.heard == nil || w.heard.Swap(false) {
				quiet = 0
			} else if quiet++; quiet-w.unasked >= s.quiet {
				return errFrozen
			}
			if w.timer.postponed.Swap(false) {
				quiet = w.unasked // the requests have stopped, so the client may be frozen
			}
			leader, _ = s.leaderNow()
			renewal.Reset(untilSlot(s.renewalPeriod(leader)))
			err = w.send(w.renew(leader, quiet >= w.unasked))
		case next := <-w.orders:
			err = w.send(next)
		case next := <-w.requests:
			err = w.send(next)
		case <-w.restart:
			return status.Error(helloAgain, "this agent became the leader: reconnect")
		case <-w.ctx.Done():
			return whyEnded(w.ctx)
		case <-changed:
			leader, changed = s.leaderNow()
			err = w.send(w.leader(leader))
		case <-w.ask: // its host is late, so every renewal wants an answer from now on
			if w.heard.Swap(false) {
				quiet = 0
			}
			quiet = max(quiet, w.unasked)
			leader, _ = s.leaderNow()
			err = w.send(w.renew(leader, true))
		}
	}
	return err
}
