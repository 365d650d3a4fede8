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

// sendLoopConfig configures sendLoop for the agent's side of one stream.
type sendLoopConfig[O any] struct {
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
	// renewalsBeforeProbe is how many renewals after a client's message do not ask the client to respond.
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
	postponed atomic.Bool // set if postpone was called since the timer last fired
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
func sendLoop[O any](s *Server, cfg sendLoopConfig[O]) error {
	leader, changed := s.currentLeader()
	first := proto.CloneOf(leader)
	first.ReconnectDelayMillis = uint32(cfg.reconnectDelay.Milliseconds())
	err := cfg.send(cfg.leader(first))
	if cfg.renew == nil {
		cfg.renew = func(l *linkpb.Leader, _ bool) *O { return cfg.leader(l) }
	}
	if cfg.timer == nil {
		cfg.timer = new(renewalTimer)
	}
	// A random phase spreads out streams that connected together.
	renewal := cfg.timer.start(rand.N(s.renewEvery))
	defer renewal.Stop()
	for missed := 0; err == nil; {
		select {
		case <-renewal.C:
			if cfg.received == nil || cfg.received.Swap(false) {
				missed = 0
			} else {
				missed++
				if missed-cfg.renewalsBeforeProbe >= s.maxMissed {
					return errFrozen
				}
			}
			if cfg.timer.postponed.Swap(false) {
				missed = cfg.renewalsBeforeProbe // the requests have stopped, so the client may be frozen
			}
			leader, _ = s.currentLeader()
			renewal.Reset(untilSlot(s.renewalPeriod(leader)))
			err = cfg.send(cfg.renew(leader, missed >= cfg.renewalsBeforeProbe))
		case next := <-cfg.orders:
			err = cfg.send(next)
		case next := <-cfg.requests:
			err = cfg.send(next)
		case <-cfg.restart:
			return status.Error(codeReconnect, "this agent became the leader: reconnect")
		case <-cfg.ctx.Done():
			return closeStatus(cfg.ctx)
		case <-changed:
			leader, changed = s.currentLeader()
			err = cfg.send(cfg.leader(leader))
		case <-cfg.probe: // the host is late, so every renewal from now on requests a response
			if cfg.received.Swap(false) {
				missed = 0
			}
			missed = max(missed, cfg.renewalsBeforeProbe)
			leader, _ = s.currentLeader()
			err = cfg.send(cfg.renew(leader, true))
		}
	}
	return err
}
