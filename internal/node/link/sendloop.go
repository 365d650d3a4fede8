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

// writer configures sendLoop for the agent's side of one stream.
type writer[O any] struct {
	// ctx ends when the stream ends, its token becomes invalid, or its handler cancels it.
	ctx  context.Context
	send func(*O) error
	// orders and requests are queues of messages to send. requests carries checks or exec sessions. Either may be nil.
	orders, requests <-chan *O
	// restart is the result of Server.restartSignal from before the stream's first message was observed. If the agent
	// becomes the leader after that, the stream restarts, so a hello is never delivered only to a follower.
	restart <-chan struct{}
	leader  func(*linkpb.Leader) *O
	// renew builds the message that is sent every renewInterval, and when probe is signaled. If it is nil, the Leader
	// message is sent.
	renew func(l *linkpb.Leader, wantAnswer bool) *O
	probe <-chan struct{}
	// renewalsBeforeProbe is the number of renewals after a client's message that request no response.
	renewalsBeforeProbe int
	// received is set whenever a message arrives. It is nil for a device plugin, which sends nothing after its report.
	received *atomic.Bool
	// reconnectDelay is the reconnect delay of the client's host.
	reconnectDelay time.Duration
	// timer may be nil if the stream's renewals are never postponed.
	timer *renewalTimer
}

// renewalTimer schedules an agent's unsolicited renewals. The zero value is ready for start.
type renewalTimer struct {
	timer     atomic.Pointer[time.Timer]
	postponed atomic.Bool // since the timer last fired
}

func (r *renewalTimer) start(after time.Duration) *time.Timer {
	timer := time.NewTimer(after)
	r.timer.Store(timer)
	return timer
}

// postpone delays the next unsolicited renewal, because the client was renewed on request. It wakes no goroutine.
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
	leader, changed := s.currentLeader()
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
	for missed := 0; err == nil; {
		select {
		case <-renewal.C:
			if w.received == nil || w.received.Swap(false) {
				missed = 0
			} else {
				missed++
				if missed-w.renewalsBeforeProbe >= s.maxMissed {
					return errFrozen
				}
			}
			if w.timer.postponed.Swap(false) {
				missed = w.renewalsBeforeProbe // the requests have stopped, so the client may be frozen
			}
			leader, _ = s.currentLeader()
			renewal.Reset(untilSlot(s.renewalPeriod(leader)))
			err = w.send(w.renew(leader, missed >= w.renewalsBeforeProbe))
		case next := <-w.orders:
			err = w.send(next)
		case next := <-w.requests:
			err = w.send(next)
		case <-w.restart:
			return status.Error(codeReconnect, "this agent became the leader: reconnect")
		case <-w.ctx.Done():
			return closeStatus(w.ctx)
		case <-changed:
			leader, changed = s.currentLeader()
			err = w.send(w.leader(leader))
		case <-w.probe: // the host is late, so every renewal from now on requests a response
			if w.received.Swap(false) {
				missed = 0
			}
			missed = max(missed, w.renewalsBeforeProbe)
			leader, _ = s.currentLeader()
			err = w.send(w.renew(leader, true))
		}
	}
	return err
}
