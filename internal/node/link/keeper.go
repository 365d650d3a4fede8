package link

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/link/wire"
)

func keeperOf(a *linkpb.Admit) Keeper { return Keeper{gang.LaneID(a.Lane), a.Allocation} }

// keeperStream is the stream of one lane's keeper.
type keeperStream struct {
	orders chan *linkpb.KeeperOrder
	// admitted keepers get their lease renewed, whoever leads.
	admitted atomic.Bool
	heard    atomic.Bool
	uuids    []string
	// ask has room for one: the keeper is to give a sign of life.
	ask chan struct{}
	ctx context.Context
	end context.CancelCauseFunc
}

var errKeeperStuck = status.Error(codes.ResourceExhausted, "the keeper takes no orders, and too many wait for it")

// send queues an order. A keeper that takes none is disconnected.
func (k *keeperStream) send(order *linkpb.KeeperOrder) bool {
	if k.ctx.Err() != nil {
		return false
	}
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
		return status.Error(codes.InvalidArgument, "the first message of a keeper stream must be its request to be admitted, with its lane")
	}
	if len(admit.Lane) > maxIDBytes || len(admit.Allocation) > maxIDBytes {
		return status.Errorf(codes.InvalidArgument, "a lane's ID has %d bytes and its allocation's %d: neither has more than %d", len(admit.Lane), len(admit.Allocation), maxIDBytes)
	}
	if err := s.claim(stream.Context(), admit.Lane, admit.GpuUuids); err != nil {
		return err
	}
	k := &keeperStream{orders: make(chan *linkpb.KeeperOrder, maxQueuedOrders), ask: make(chan struct{}, 1), uuids: admit.GpuUuids}
	k.ctx, k.end = context.WithCancelCause(stream.Context())
	defer k.end(nil)
	k.admitted.Store(admit.State > linkpb.LaneState_LANE_STATE_NEW)
	host := s.join(admit.GpuUuids)
	s.mu.Lock()
	s.keepers[keeperOf(admit)] = k
	s.mu.Unlock()
	go s.keeperReports(k, host, first, stream) // it may have to wait, and the keeper does not for who leads
	return s.keeperOrders(k, restart, stream)
}

// keeperBeat is what a keeper sends as a beat.
var keeperBeat, _ = proto.Marshal(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Beat{Beat: &linkpb.KeeperBeat{}}})

// keeperReports observes the first word of a keeper of a host, and has the others observed as they come.
func (s *Server) keeperReports(k *keeperStream, h *host, first *linkpb.KeeperReport, stream grpc.ServerStream) {
	admit := first.GetAdmit()
	from := keeperOf(admit)
	s.tell.Lock()
	if s.newest(from, k) {
		s.observe(KeeperReported{from, first})
	}
	s.tell.Unlock()
	err := stream.RecvMsg(wire.Each{
		New:  func() proto.Message { return new(linkpb.KeeperReport) },
		Beat: keeperBeat,
		Take: func(m proto.Message, err error) {
			if err != nil || k.ctx.Err() != nil { // what it says after its end, as that of its token, does not count
				s.keeperGone(k, from)
				return
			}
			k.heard.Store(true)
			h = s.rejoin(h, admit.GpuUuids)
			if r, _ := m.(*linkpb.KeeperReport); r != nil && r.GetBeat() == nil && s.newest(from, k) {
				s.observe(KeeperReported{from, r})
			}
		},
	})
	if err != nil {
		s.keeperGone(k, from)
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
func (s *Server) keeperOrders(k *keeperStream, restart <-chan struct{}, stream grpc.BidiStreamingServer[linkpb.KeeperReport, linkpb.KeeperOrder]) error {
	leader := func(l *linkpb.Leader) *linkpb.KeeperOrder {
		return &linkpb.KeeperOrder{Fence: l.Fence, Order: &linkpb.KeeperOrder_Leader{Leader: l}}
	}
	return sendLoop(s, writer[linkpb.KeeperOrder]{
		ctx:    k.ctx,
		end:    k.end,
		stream: stream,
		heard:  &k.heard,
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
		orders:  k.orders,
		ask:     k.ask,
		restart: restart,
		leader:  leader,
		renew:   s.lease(k, leader),
	})
}

// lease returns what renews a keeper's lease, or, before it is admitted, says who leads. That gives
// the same order until something changes: see passing.
func (s *Server) lease(k *keeperStream, leader func(*linkpb.Leader) *linkpb.KeeperOrder) func() *linkpb.KeeperOrder {
	var by *linkpb.Leader
	admitted := false
	var order *linkpb.KeeperOrder
	return func() *linkpb.KeeperOrder {
		now, _ := s.leaderNow()
		if is := k.admitted.Load(); now != by || is != admitted {
			by, admitted, order = now, is, leader(now)
			if admitted {
				order = &linkpb.KeeperOrder{Fence: now.Fence, Order: &linkpb.KeeperOrder_Lease{Lease: &linkpb.Lease{LeaseMillis: uint32(Lease.Milliseconds())}}}
			}
		}
		return order
	}
}
