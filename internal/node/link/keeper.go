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
	// restart is closed if the agent has become the leader since the stream was opened.
	restart        <-chan struct{}
	reconnectDelay time.Duration
	// relayedRenewals counts the renewals through the driver plugin since the keeper's last message. Beyond
	// maxRelayed, renewals are no longer relayed.
	relayedRenewals atomic.Int32
	// admitted is true once the keeper is admitted. Any agent then renews its lease, even a follower.
	admitted atomic.Bool
	received atomic.Bool
	uuids    []string
	// probe signals that the keeper must be asked for a heartbeat. It has capacity 1.
	probe chan struct{}
	// execs is separate from orders, so that exec sessions and log readers cannot fill the order queue.
	execs chan *linkpb.KeeperOrder
	// logs is nil if the keeper uploads its logs every second anyway.
	logs *logFollowing
	lifetime
}

var errKeeperStuck = status.Error(codes.ResourceExhausted, "the keeper is not reading commands and its queue is full")

// send queues an order, and reports whether it did. A keeper whose queue is full is disconnected.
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
	restart := s.restartSignal()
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
	if err := s.authorizeClaim(stream.Context(), admit.Lane, admit.GpuUuids); err != nil {
		return err
	}
	if s.guard.Foreign != nil && s.guard.Foreign(stream.Context(), gang.LaneID(admit.Lane)) {
		// The keeper will try other agents. It is sent no term, which it could mistake for its own leader's.
		return status.Errorf(codes.FailedPrecondition, "lane %s belongs to another gangd installation", admit.Lane)
	}
	wasAdmitted := admit.State > linkpb.LaneState_LANE_STATE_NEW && admit.State != linkpb.LaneState_LANE_STATE_CLOSING // a keeper also closes if it was never admitted
	if namespace := s.guard.Namespace; namespace != "" && admit.NomadNamespace != namespace && !wasAdmitted {
		return status.Errorf(codes.PermissionDenied, "lanes run only in gangd's Nomad namespace, not in %.128q", admit.NomadNamespace)
	}
	k := &keeperStream{orders: make(chan *linkpb.KeeperOrder, maxQueuedOrders), probe: make(chan struct{}, 1), uuids: admit.GpuUuids}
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
	defer s.removeStream(k.id)
	go s.receiveKeeperReports(k, host, first, stream) // may block, which must not delay the Leader message to the keeper
	return s.sendKeeperOrders(k, stream)
}

// receiveKeeperReports emits a keeper's first report, and then each further report as it arrives.
func (s *Server) receiveKeeperReports(k *keeperStream, h *host, first *linkpb.KeeperReport, stream linkpb.Link_KeeperServer) {
	admit := first.GetAdmit()
	from := keeperOf(admit)
	s.eventMu.Lock()
	if s.isNewestStream(from, k) {
		s.observe(KeeperReported{from, first})
	}
	s.eventMu.Unlock()
	defer s.unregisterKeeper(k, from)
	for {
		report, err := stream.Recv()
		if err != nil || k.ctx.Err() != nil { // ignore reports that arrive after the token was revoked
			return
		}
		k.received.Store(true)
		k.relayedRenewals.Store(0)
		h = s.rejoin(h, admit.GpuUuids)
		if report.GetLogStored() != nil {
			k.logs.confirm()
			continue
		}
		if report.GetBeat() == nil && s.isNewestStream(from, k) {
			s.observe(KeeperReported{from, report})
		}
	}
}

// unregisterKeeper ends the stream of a keeper that can send nothing more. It emits KeeperGone if this is the
// keeper's newest stream.
func (s *Server) unregisterKeeper(k *keeperStream, from Keeper) {
	defer k.end(nil)
	s.eventMu.Lock()
	defer s.eventMu.Unlock()
	if !s.isNewestStream(from, k) {
		return
	}
	s.observe(KeeperGone{from})
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keepers[from] == k {
		delete(s.keepers, from)
	}
}

func (s *Server) isNewestStream(from Keeper, k *keeperStream) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keepers[from] == k
}

// sendKeeperOrders writes orders until the stream ends.
func (s *Server) sendKeeperOrders(k *keeperStream, stream grpc.BidiStreamingServer[linkpb.KeeperReport, linkpb.KeeperOrder]) error {
	leader := func(l *linkpb.Leader) *linkpb.KeeperOrder {
		return &linkpb.KeeperOrder{Fence: l.Fence, StreamId: uint64(k.id), Order: &linkpb.KeeperOrder_Leader{Leader: l}}
	}
	return sendLoop(s, sendLoopConfig[linkpb.KeeperOrder]{
		ctx:      k.ctx,
		received: &k.received,
		// Track the admission here, so that no lease is sent before it, or after a refusal.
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
		orders:              k.orders,
		requests:            k.execs,
		probe:               k.probe,
		restart:             k.restart,
		timer:               &k.timer,
		reconnectDelay:      k.reconnectDelay,
		leader:              leader,
		renewalsBeforeProbe: renewalsBeforeProbe,
		renew: func(l *linkpb.Leader, wantAnswer bool) *linkpb.KeeperOrder {
			if !k.admitted.Load() {
				return leader(l)
			}
			late, silent := s.hostHealth(k.uuids)
			lease := &linkpb.Lease{LeaseMillis: uint32(Lease.Milliseconds()), NoAnswer: !wantAnswer && !late, Overloaded: l.Overloaded}
			order := &linkpb.KeeperOrder{Fence: l.Fence, Order: &linkpb.KeeperOrder_Lease{Lease: lease}}
			// A silent host may still receive messages. Its attempt may soon be replaced, so its lease has no fence,
			// like a lease from a follower. Such a lease does not permit writes.
			if silent {
				order.Fence = nil
			}
			return order
		},
	})
}
