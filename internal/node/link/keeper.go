package link

import (
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func keeperOf(a *linkpb.Admit) Keeper { return Keeper{gang.LaneID(a.Lane), a.Allocation} }

// keeperStream is the stream of one lane's keeper.
type keeperStream struct {
	id     streamID
	orders chan *linkpb.KeeperOrder
	timer  renewalTimer
	// restart is closed if the agent has begun to lead since the stream was opened.
	restart        <-chan struct{}
	reconnectDelay time.Duration
	// relayed counts the renewals through the driver plugin since the keeper's last message.
	// Beyond maxRelayed, it gets no more of them.
	relayed atomic.Int32
	// admitted keepers get their lease renewed, whoever leads.
	admitted atomic.Bool
	heard    atomic.Bool
	uuids    []string
	// ask has room for one: the keeper is to give a sign of life.
	ask chan struct{}
	// execs is apart from orders, so that sessions and readers of logs cannot fill their queue.
	execs chan *linkpb.KeeperOrder
	// logs is nil if the keeper uploads its logs every second anyway.
	logs *logFollowing
	lifetime
}

var errKeeperStuck = status.Error(codes.ResourceExhausted, "the keeper is not reading commands and its queue is full")

// send queues an order. A keeper that takes none is disconnected.
func (k *keeperStream) send(order *linkpb.KeeperOrder) bool {
	if k.ctx.Err() != nil {
		return false
	}
	k.expectAnswer()
	select {
	case k.orders <- order:
		return true
	default:
		k.end(errKeeperStuck)
		return false
	}
}

// Keeper implements linkpb.LinkServer.
func (s *Server) Keeper(stream grpc.BidiStreamingServer[linkpb.KeeperReport, linkpb.KeeperOrder]) error {
	restart := s.restarted()
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	admit := first.GetAdmit()
	if admit == nil || admit.Lane == "" {
		return status.Error(codes.InvalidArgument, "the first message of a keeper stream must be an admission request with a lane ID")
	}
	if len(admit.Lane) > maxIDBytes || len(admit.Allocation) > maxIDBytes {
		return status.Errorf(codes.InvalidArgument, "the lane ID has %d bytes and the allocation ID %d; the limit for each is %d", len(admit.Lane), len(admit.Allocation), maxIDBytes)
	}
	readRelease05(admit)
	if err := s.claim(stream.Context(), admit.Lane, admit.GpuUuids); err != nil {
		return err
	}
	if s.guard.Foreign != nil && s.guard.Foreign(stream.Context(), gang.LaneID(admit.Lane)) {
		// The keeper tries other agents. It is told no term, which it could mistake for its own leader's.
		return status.Errorf(codes.FailedPrecondition, "lane %s belongs to another gangd installation", admit.Lane)
	}
	working := admit.State > linkpb.LaneState_LANE_STATE_NEW && admit.State != linkpb.LaneState_LANE_STATE_CLOSING // a keeper also closes if it was never admitted
	if own := s.guard.Namespace; own != "" && admit.NomadNamespace != own && !working {
		return status.Errorf(codes.PermissionDenied, "lanes run only in gangd's Nomad namespace, not in %.128q", admit.NomadNamespace)
	}
	k := &keeperStream{orders: make(chan *linkpb.KeeperOrder, maxQueuedOrders), ask: make(chan struct{}, 1), uuids: admit.GpuUuids}
	k.id = newStreamID()
	k.restart = restart
	k.execs = make(chan *linkpb.KeeperOrder, maxQueuedExecs)
	if admit.DefersLogs {
		k.logs = new(logFollowing)
	}
	k.lifetime = newLifetime(stream.Context())
	defer k.end(nil)
	k.admitted.Store(admit.State > linkpb.LaneState_LANE_STATE_NEW)
	host := s.join(admit.GpuUuids)
	k.reconnectDelay = host.reconnectDelay
	s.mu.Lock()
	if earlier := s.keepers[keeperOf(admit)]; earlier != nil {
		k.replace(earlier.lifetime)
	}
	s.keepers[keeperOf(admit)] = k
	host.node = admit.NomadNode
	s.keeperStreams[k.id] = k
	s.mu.Unlock()
	defer s.forgetStream(k.id)
	go s.keeperReports(k, host, first, stream) // it may have to wait, and the keeper does not for who leads
	return s.keeperOrders(k, stream)
}

// keeperReports observes the first word of a keeper of a host, and has the others observed as they come.
func (s *Server) keeperReports(k *keeperStream, h *host, first *linkpb.KeeperReport, stream linkpb.Link_KeeperServer) {
	admit := first.GetAdmit()
	from := keeperOf(admit)
	s.tell.Lock()
	if s.newest(from, k) {
		s.observe(KeeperReported{from, first})
	}
	s.tell.Unlock()
	defer s.keeperGone(k, from)
	for {
		report, err := stream.Recv()
		if err != nil || k.ctx.Err() != nil { // reports after a token's revocation do not count
			return
		}
		k.heard.Store(true)
		k.relayed.Store(0)
		h = s.rejoin(h, admit.GpuUuids)
		if report.GetLogStored() != nil {
			k.logs.confirm()
			continue
		}
		if report.GetBeat() == nil && s.newest(from, k) {
			s.observe(KeeperReported{from, report})
		}
	}
}

// keeperGone ends the stream of a keeper from which nothing more comes, and observes that if it is the
// keeper's newest.
func (s *Server) keeperGone(k *keeperStream, from Keeper) {
	defer k.end(nil)
	s.tell.Lock()
	defer s.tell.Unlock()
	if !s.newest(from, k) {
		return
	}
	s.observe(KeeperGone{from})
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keepers[from] == k {
		delete(s.keepers, from)
	}
}

func (s *Server) newest(from Keeper, k *keeperStream) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keepers[from] == k
}

// keeperOrders writes orders until the stream ends.
func (s *Server) keeperOrders(k *keeperStream, stream grpc.BidiStreamingServer[linkpb.KeeperReport, linkpb.KeeperOrder]) error {
	leader := func(l *linkpb.Leader) *linkpb.KeeperOrder {
		return &linkpb.KeeperOrder{Fence: l.Fence, StreamId: uint64(k.id), Order: &linkpb.KeeperOrder_Leader{Leader: l}}
	}
	return sendLoop(s, writer[linkpb.KeeperOrder]{
		ctx:   k.ctx,
		heard: &k.heard,
		// No lease goes before the admission, nor after a refusal.
		send: func(order *linkpb.KeeperOrder) error {
			if order.GetNotAdmitted() != nil {
				k.admitted.Store(false)
			}
			err := stream.Send(order)
			if order.GetAdmitted() != nil {
				k.admitted.Store(true)
			}
			return err
		},
		orders:         k.orders,
		requests:       k.execs,
		ask:            k.ask,
		restart:        k.restart,
		timer:          &k.timer,
		reconnectDelay: k.reconnectDelay,
		leader:         leader,
		unasked:        unaskedRenewals,
		renew: func(l *linkpb.Leader, wantAnswer bool) *linkpb.KeeperOrder {
			if !k.admitted.Load() {
				return leader(l)
			}
			late, silent := s.hostHealth(k.uuids)
			lease := &linkpb.Lease{LeaseMillis: uint32(Lease.Milliseconds()), NoAnswer: !wantAnswer && !late, Overloaded: l.Overloaded}
			order := &linkpb.KeeperOrder{Fence: l.Fence, Order: &linkpb.KeeperOrder_Lease{Lease: lease}}
			// A silent host may still receive. Its attempt may soon be replaced, so it gets a
			// follower's lease, which does not permit writes.
			if silent {
				order.Fence = nil
			}
			return order
		},
	})
}
