package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/auth/connlimit"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// Event is a notification from the server to its owner. The events of one stream arrive in order.
type Event interface{ event() }

// DriverHello means that a node's driver plugin has opened its stream, or has resent a changed hello. At is the time
// of receipt, by the agent's clock.
type DriverHello struct {
	Hello *linkpb.NodeHello
	At    time.Time
}

// DriverGone means that a driver plugin's stream has ended, and no newer stream has replaced it.
type DriverGone struct{ UUIDs []string }

// Inventory is a device plugin's complete list of GPUs.
type Inventory struct{ GPUs []*linkpb.Gpu }

// Isolated means that this agent is the leader, and no longer receives messages from any host. It may be cut off from them.
type Isolated struct{}

// HostSilent means that no process of the host with these GPUs has sent a message for SilentAfter.
type HostSilent struct{ UUIDs []string }

// HostResponsive means that a silent host has sent a message again.
type HostResponsive struct{ UUIDs []string }

// Keeper identifies a keeper. It includes the allocation, because Nomad may start a second allocation of a lane,
// which has a different keeper.
type Keeper struct {
	Lane       gang.LaneID
	Allocation string
}

// KeeperReported carries a report from a keeper. The first report of a stream is Admit.
type KeeperReported struct {
	Keeper Keeper
	Report *linkpb.KeeperReport
}

// KeeperGone means that a keeper's stream has ended, and no newer stream has replaced it.
type KeeperGone struct{ Keeper Keeper }

func (DriverHello) event()    {}
func (DriverGone) event()     {}
func (Inventory) event()      {}
func (Isolated) event()       {}
func (HostSilent) event()     {}
func (HostResponsive) event() {}
func (KeeperReported) event() {}
func (KeeperGone) event()     {}

// Server is the agent's side of the link. It holds the open streams, the liveness of each host and the current
// leader, and reports changes to its owner as events. Only the newest stream of a keeper or driver plugin receives
// orders.
type Server struct {
	linkpb.UnimplementedLinkServer
	log         hclog.Logger
	observe     func(Event)
	idleTimeout time.Duration
	// silentAfter, renewEvery and maxMissed equal SilentAfter, renewInterval and maxMissedRenewals, except in tests.
	silentAfter, renewEvery time.Duration
	maxMissed               int
	guard                   Guard
	turnstile               turnstile
	ownershipChecks         chan struct{}      // semaphore of size maxOwnershipChecks
	streams, execStreams    *connlimit.Counter // open streams per identified node

	// eventMu is held while a stream or host changes state and its event is emitted, so that events arrive in the
	// order of the changes. It must be acquired before mu.
	eventMu sync.Mutex
	mu      sync.Mutex
	leader  *linkpb.Leader
	hosts   hostIndex
	keepers map[Keeper]*keeperStream
	// keeperStreams holds every open keeper stream. Unlike keepers, it includes the streams that newer ones have replaced.
	keeperStreams map[streamID]*keeperStream
	execs         map[string]pendingExec // keyed by session ID
	// lastContactInTerm is the time of the last message from any host. It is zero if none has arrived since this
	// agent became the leader.
	lastContactInTerm time.Time
	overload          overloadDetector
	// leaderSince is when the agent last became the leader.
	leaderSince time.Time
	// restart is closed and replaced when this agent becomes the leader. changed is closed and replaced on any other
	// change of leader.
	changed, restart chan struct{}
}

// NewServer returns a server that calls observe for each event. observe may block, which stalls only the streams.
func NewServer(log hclog.Logger, observe func(Event), guard Guard) *Server {
	return newServer(log, observe, guard, idleTimeout)
}

// newServer is like NewServer, but closes connections that have had no stream for the idle duration.
func newServer(log hclog.Logger, observe func(Event), guard Guard, idle time.Duration) *Server {
	return &Server{
		idleTimeout:   idle,
		log:           log,
		observe:       observe,
		leader:        &linkpb.Leader{Protocol: Protocol},
		hosts:         newHostIndex(),
		keepers:       make(map[Keeper]*keeperStream),
		execs:         make(map[string]pendingExec),
		keeperStreams: make(map[streamID]*keeperStream),
		changed:       make(chan struct{}),
		restart:       make(chan struct{}),

		silentAfter:     SilentAfter,
		renewEvery:      renewInterval,
		maxMissed:       maxMissedRenewals,
		guard:           guard,
		turnstile:       newTurnstile(),
		ownershipChecks: make(chan struct{}, maxOwnershipChecks),
		streams:         connlimit.New(maxNodeStreams),
		execStreams:     connlimit.New(maxNodeStreams),
	}
}

// Serve accepts streams on the listener until ctx ends.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	watch, cancel := context.WithCancel(ctx)
	defer cancel()
	go s.watchHosts(watch)
	open, closeAll := context.WithCancel(context.WithoutCancel(ctx))
	defer closeAll()
	server := s.newGRPCServer(open)
	stop := context.AfterFunc(ctx, func() {
		var grace time.Duration
		if leader, _ := s.currentLeader(); leader.Address != "" {
			grace = handoverGrace // gives the nodes time to follow the redirect
		}
		time.AfterFunc(grace, closeAll)
		server.GracefulStop()
	})
	defer stop()
	limit := connectionLimit()
	if err := server.Serve(connlimit.Listen(&yieldingListener{Listener: l, turnstile: s.turnstile}, limit, limit-limit/4)); err != nil && ctx.Err() == nil {
		return fmt.Errorf("serve the link on %s: %w", l.Addr(), err)
	}
	return nil
}

// connectionLimit returns the maximum number of concurrent link connections. It reserves a quarter of the process's
// file descriptors for Consul, Nomad and HTTP.
func connectionLimit() int {
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) != nil {
		return maxConnections
	}
	return int(min(files.Cur-files.Cur/4, maxConnections))
}

// SetLeader announces the leader to every stream. The leader is this agent with the given term if self is true, or
// otherwise the agent at address. If address is also empty, no leader is known. An agent that becomes the leader ends
// its streams, so that every node process reconnects and reports its state.
func (s *Server) SetLeader(self bool, address string, term gang.Sealed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.leader
	s.leader = &linkpb.Leader{Self: self, Address: address, Fence: FenceOf(term), Protocol: Protocol, Overloaded: s.leader.Overloaded, LaneNamespace: s.guard.Namespace}
	switch {
	case self:
		s.lastContactInTerm = time.Time{}
		s.leaderSince = time.Now()
		close(s.restart)
		s.restart = make(chan struct{})
	case before.Self || before.Address != address:
		close(s.changed)
		s.changed = make(chan struct{})
	}
}

// FenceOf converts a term to its wire format.
func FenceOf(t gang.Sealed) *linkpb.Fence {
	return &linkpb.Fence{Epoch: t.Epoch, Index: t.Index, Seal: t.Seal}
}

// TermOf is the inverse of FenceOf.
func TermOf(f *linkpb.Fence) gang.Sealed {
	return gang.Sealed{Fence: gang.Fence{Epoch: f.GetEpoch(), Index: f.GetIndex()}, Seal: f.GetSeal()}
}

func (s *Server) restartSignal() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.restart
}

func (s *Server) currentLeader() (*linkpb.Leader, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leader, s.changed
}

// hasLedSince reports whether this agent is the leader, and already was when restartSignal returned restart.
func (s *Server) hasLedSince(restart <-chan struct{}) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leader.Self && s.restart == restart
}

// Send queues an order for a keeper, stamped with the current term. It returns false if the keeper has no stream, or
// the stream accepts no more orders. The keeper then reconnects and sends an Admit.
func (s *Server) Send(to Keeper, order *linkpb.KeeperOrder) bool {
	s.mu.Lock()
	k := s.keepers[to]
	order.Fence = s.leader.Fence
	s.mu.Unlock()
	if k == nil {
		return false
	}
	completeForRelease05(order)
	return k.send(order)
}

// Node implements linkpb.LinkServer.
func (s *Server) Node(stream grpc.BidiStreamingServer[linkpb.NodeReport, linkpb.NodeOrder]) error {
	restart := s.restartSignal()
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	hello := first.GetHello()
	if hello == nil {
		return status.Error(codes.InvalidArgument, "the first message of a node stream must be its hello")
	}
	if err := s.authorizeClaim(stream.Context(), "", hello.GpuUuids); err != nil {
		return err
	}
	host := s.join(hello.GpuUuids)
	driver := s.registerDriver(stream.Context(), host, hello)
	ctx := driver.ctx
	end := driver.end
	defer end(nil)
	defer s.unregisterDriver(host, driver)
	s.observeCacheReport(host, driver, hello.GpuUuids, first.GetCache())
	received := new(atomic.Bool)
	timer := new(renewalTimer)
	// The receiving goroutine answers renewal requests itself, because waking sendLoop would cost more than the answer.
	sender := &sharedSender[linkpb.NodeOrder]{stream: stream}
	defer sender.close()
	go func() {
		report := new(linkpb.NodeReport) // safe to reuse: RecvMsg resets only the top-level fields
		for h := host; ; {
			if err := stream.RecvMsg(report); err != nil || ctx.Err() != nil {
				end(err)
				return
			}
			received.Store(true)
			h = s.rejoin(h, hello.GpuUuids)
			if request := report.GetRenew(); request != nil {
				timer.postpone(s.requestedRenewalDuration())
				if err := sender.send(s.renewNode(h, request)); err != nil {
					end(err)
					return
				}
			}
			s.observeCacheReport(host, driver, hello.GpuUuids, report.GetCache())
			s.observeCheckResult(hello.GpuUuids, report.GetChecked())
			s.observeSamples(hello.GpuUuids, report.GetSamples())
			if newHello := report.GetHello(); newHello != nil {
				if err := s.authorizeClaim(ctx, "", newHello.GpuUuids); err != nil {
					end(err)
					return
				}
				driver.hello.Store(newHello)
				s.observeDriver(host, driver, DriverHello{newHello, time.Now()})
			}
		}
	}()
	return sendLoop(s, sendLoopConfig[linkpb.NodeOrder]{
		ctx:            ctx,
		received:       received,
		orders:         driver.downloads,
		requests:       driver.checks,
		send:           sender.send,
		timer:          timer,
		reconnectDelay: host.reconnectDelay,
		restart:        restart,
		leader: func(l *linkpb.Leader) *linkpb.NodeOrder {
			return &linkpb.NodeOrder{Order: &linkpb.NodeOrder_Leader{Leader: l}}
		},
	})
}

// Device implements linkpb.LinkServer.
func (s *Server) Device(stream grpc.BidiStreamingServer[linkpb.DeviceReport, linkpb.DeviceOrder]) error {
	restart := s.restartSignal()
	ctx, end := context.WithCancelCause(stream.Context())
	defer end(nil)
	go func() {
		for {
			m, err := stream.Recv()
			if errors.Is(err, io.EOF) && !s.hasLedSince(restart) {
				return // keep the stream open, to redirect the plugin once a leader is known, or to make it resend
			}
			if err == nil {
				err = s.authorizeClaim(ctx, "", uuids(m.Gpus))
			}
			if err != nil {
				end(err)
				return
			}
			s.join(uuids(m.Gpus))
			s.observe(Inventory{m.Gpus})
		}
	}()
	return sendLoop(s, sendLoopConfig[linkpb.DeviceOrder]{
		ctx:     ctx,
		send:    stream.Send,
		restart: restart,
		leader: func(l *linkpb.Leader) *linkpb.DeviceOrder {
			return &linkpb.DeviceOrder{Order: &linkpb.DeviceOrder_Leader{Leader: l}}
		},
	})
}

func uuids(gpus []*linkpb.Gpu) []string {
	out := make([]string, len(gpus))
	for i, g := range gpus {
		out[i] = g.Uuid
	}
	return out
}

// lifetime is the context of a stream's handler, which the server can end.
type lifetime struct {
	ctx context.Context
	end context.CancelCauseFunc
}

func newLifetime(stream context.Context) lifetime {
	ctx, end := context.WithCancelCause(stream)
	return lifetime{ctx, end}
}

// replace records that this stream supersedes an earlier one. When this stream ends, the client of the earlier stream
// is told to reconnect.
//
// A busy server can read an abandoned stream after the live one, and would otherwise ignore the live one forever. The
// earlier stream is not ended immediately, because two processes with the same identity would then evict each other
// in a loop.
func (l lifetime) replace(earlier lifetime) {
	context.AfterFunc(l.ctx, func() { earlier.end(errReplaced) })
}

var errReplaced = status.Error(codeReconnect, "another stream replaced this one and has ended: reconnect")

var errFrozen = status.Error(codes.DeadlineExceeded, "stream timed out: the process is presumed frozen")

// closeStatus returns the error with which to close a stream. It is nil unless the context's cause is a gRPC status.
func closeStatus(ctx context.Context) error {
	if cause, isStatus := status.FromError(context.Cause(ctx)); isStatus {
		return cause.Err()
	}
	return nil
}
