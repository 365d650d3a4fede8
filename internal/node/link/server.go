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

// Event is what the server tells its owner. Events of one stream come in
// order.
type Event interface{ event() }

// DriverHello: a node's driver plugin opened its stream, or says its hello again
// since it has changed, At a time by gangd's clock. DriverGone: the stream ended, and no
// newer one took its place.
type DriverHello struct {
	Hello *linkpb.NodeHello
	At    time.Time
}
type DriverGone struct{ UUIDs []string }

// Inventory: a device plugin told its GPUs, all of them.
type Inventory struct{ GPUs []*linkpb.Gpu }

// Alone: this agent leads, and no longer hears any host. It may be cut off from them.
type Alone struct{}

// HostSilent: nothing was heard for SilentAfter from any process of the host
// with these GPUs. HostHeard: something was again.
type HostSilent struct{ UUIDs []string }
type HostHeard struct{ UUIDs []string }

// Keeper names a keeper: Nomad may start a second allocation of a lane, whose
// keeper is another.
type Keeper struct {
	Lane       gang.LaneID
	Allocation string
}

// KeeperReported: a keeper said something; the first report of a stream is
// Admit.
type KeeperReported struct {
	Keeper Keeper
	Report *linkpb.KeeperReport
}

// KeeperGone: the stream of a keeper ended, and no newer one took its place.
type KeeperGone struct{ Keeper Keeper }

func (DriverHello) event()    {}
func (DriverGone) event()     {}
func (Inventory) event()      {}
func (Alone) event()          {}
func (HostSilent) event()     {}
func (HostHeard) event()      {}
func (KeeperReported) event() {}
func (KeeperGone) event()     {}

// Server is gangd's side of the link.
type Server struct {
	linkpb.UnimplementedLinkServer
	log     hclog.Logger
	observe func(Event)
	idle    time.Duration
	// silentAfter, renewEvery and quiet are SilentAfter, renewInterval and quietRenewals, but in tests.
	silentAfter, renewEvery time.Duration
	quiet                   int
	guard                   Guard
	claims                  chan struct{}    // has room for maxClaims
	streams, execStreams    *connlimit.Tally // of nodes that are named

	// tell is held while a change of who is there is made and observed, so that
	// such events come in the order of the changes. It is taken before mu.
	tell    sync.Mutex
	mu      sync.Mutex
	leader  *linkpb.Leader
	hosts   hosts
	keepers map[Keeper]*keeperStream
	// keeperStreams also has the streams that newer ones have replaced.
	keeperStreams map[streamID]*keeperStream
	execs         map[string]pendingExec // by session
	// heardInTerm is when any host was last heard; zero if none was since this agent began to lead.
	heardInTerm time.Time
	overload    overloadDetector
	// ledSince is when the agent last became the leader.
	ledSince time.Time
	// restart is closed and replaced when this agent begins to lead, and changed at any other change of leader.
	changed, restart chan struct{}
}

// NewServer makes a server that calls observe for each event. observe may
// block; it then holds up the streams, not more.
func NewServer(log hclog.Logger, observe func(Event), guard Guard) *Server {
	return newServer(log, observe, guard, idleTimeout)
}

// newServer closes connections without a stream after idle.
func newServer(log hclog.Logger, observe func(Event), guard Guard, idle time.Duration) *Server {
	return &Server{
		idle:          idle,
		log:           log,
		observe:       observe,
		leader:        &linkpb.Leader{Protocol: Protocol},
		hosts:         newHosts(),
		keepers:       make(map[Keeper]*keeperStream),
		execs:         make(map[string]pendingExec),
		keeperStreams: make(map[streamID]*keeperStream),
		changed:       make(chan struct{}),
		restart:       make(chan struct{}),

		silentAfter: SilentAfter,
		renewEvery:  renewInterval,
		quiet:       quietRenewals,
		guard:       guard,
		claims:      make(chan struct{}, maxClaims),
		streams:     connlimit.New(maxNodeStreams),
		execStreams: connlimit.New(maxNodeStreams),
	}
}

// Serve answers on the listener until ctx ends.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	watch, cancel := context.WithCancel(ctx)
	defer cancel()
	go s.watchHosts(watch)
	open, closeAll := context.WithCancel(context.WithoutCancel(ctx))
	defer closeAll()
	server := s.newGRPCServer(open)
	stop := context.AfterFunc(ctx, func() {
		var grace time.Duration
		if now, _ := s.leaderNow(); now.Address != "" {
			grace = handoverWithin // the nodes know where to go
		}
		time.AfterFunc(grace, closeAll)
		server.GracefulStop()
	})
	defer stop()
	all := connections()
	if err := server.Serve(connlimit.Listen(&yieldingListener{Listener: l}, all, all-all/4)); err != nil && ctx.Err() == nil {
		return fmt.Errorf("serve the link on %s: %w", l.Addr(), err)
	}
	return nil
}

// connections is how many there may be at one time: a quarter of the files that this process
// may open is for Consul, Nomad and HTTP, whoever comes here.
func connections() int {
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) != nil {
		return maxConnections
	}
	return int(min(files.Cur-files.Cur/4, maxConnections))
}

// SetLeader tells every stream who leads: this agent (self, with its term),
// another one at address, or, with neither, nobody that is known. An agent that
// begins to lead ends its streams, so that every process of the nodes comes
// back and says where it stands.
func (s *Server) SetLeader(self bool, address string, term gang.Sealed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.leader
	s.leader = &linkpb.Leader{Self: self, Address: address, Fence: FenceOf(term), Protocol: Protocol, Overloaded: s.leader.Overloaded, LaneNamespace: s.guard.Namespace}
	switch {
	case self:
		s.heardInTerm = time.Time{}
		s.ledSince = time.Now()
		close(s.restart)
		s.restart = make(chan struct{})
	case before.Self || before.Address != address:
		close(s.changed)
		s.changed = make(chan struct{})
	}
}

// FenceOf is a term as the link has it, and TermOf the way back.
func FenceOf(t gang.Sealed) *linkpb.Fence {
	return &linkpb.Fence{Epoch: t.Epoch, Index: t.Index, Seal: t.Seal}
}

// TermOf reads a term.
func TermOf(f *linkpb.Fence) gang.Sealed {
	return gang.Sealed{Fence: gang.Fence{Epoch: f.GetEpoch(), Index: f.GetIndex()}, Seal: f.GetSeal()}
}

func (s *Server) restarted() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.restart
}

func (s *Server) leaderNow() (*linkpb.Leader, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leader, s.changed
}

// hasLedSince reports whether this agent leads, and did when restarted returned restart.
func (s *Server) hasLedSince(restart <-chan struct{}) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leader.Self && s.restart == restart
}

// Send puts an order into the stream of a keeper, under the present
// term. It reports false where there is no such stream, or it takes nothing
// more; the keeper then comes back with an Admit.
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
	restart := s.restarted()
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	hello := first.GetHello()
	if hello == nil {
		return status.Error(codes.InvalidArgument, "the first message of a node stream must be its hello")
	}
	if err := s.claim(stream.Context(), "", hello.GpuUuids); err != nil {
		return err
	}
	host := s.join(hello.GpuUuids)
	mine := s.driverUp(stream.Context(), host, hello)
	ctx := mine.ctx
	end := mine.end
	defer end(nil)
	defer s.driverGone(host, mine)
	s.cacheReported(host, mine, hello.GpuUuids, first.GetCache())
	heard := new(atomic.Bool)
	timer := new(renewalTimer)
	// The receiver answers requests itself, because waking sendLoop would cost more than the answer.
	sender := &sharedSender[linkpb.NodeOrder]{stream: stream}
	defer sender.close()
	go func() {
		report := new(linkpb.NodeReport) // reused, which resets only its own fields
		for h := host; ; {
			if err := stream.RecvMsg(report); err != nil || ctx.Err() != nil {
				end(err)
				return
			}
			heard.Store(true)
			h = s.rejoin(h, hello.GpuUuids)
			if request := report.GetRenew(); request != nil {
				timer.postpone(s.requestedRenewalLasts())
				if err := sender.send(s.renewNode(h, request)); err != nil {
					end(err)
					return
				}
			}
			s.cacheReported(host, mine, hello.GpuUuids, report.GetCache())
			s.checked(hello.GpuUuids, report.GetChecked())
			s.sampled(hello.GpuUuids, report.GetSamples())
			if again := report.GetHello(); again != nil {
				if err := s.claim(ctx, "", again.GpuUuids); err != nil {
					end(err)
					return
				}
				mine.hello.Store(again)
				s.observeDriver(host, mine, DriverHello{again, time.Now()})
			}
		}
	}()
	return sendLoop(s, writer[linkpb.NodeOrder]{
		ctx:            ctx,
		heard:          heard,
		orders:         mine.downloads,
		requests:       mine.checks,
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
	restart := s.restarted()
	ctx, end := context.WithCancelCause(stream.Context())
	defer end(nil)
	go func() {
		for {
			m, err := stream.Recv()
			if errors.Is(err, io.EOF) && !s.hasLedSince(restart) {
				return // it is to be told who leads, once that is known, or to say it again
			}
			if err == nil {
				err = s.claim(ctx, "", uuids(m.Gpus))
			}
			if err != nil {
				end(err)
				return
			}
			s.join(uuids(m.Gpus))
			s.observe(Inventory{m.Gpus})
		}
	}()
	return sendLoop(s, writer[linkpb.DeviceOrder]{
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

// replace makes the client of an earlier stream reconnect when this one ends. A busy server can
// read an abandoned stream last, and would otherwise ignore the live one forever. Ending the
// earlier stream at once would make two processes with one identity evict each other in a loop.
func (l lifetime) replace(earlier lifetime) {
	context.AfterFunc(l.ctx, func() { earlier.end(errReplaced) })
}

var errReplaced = status.Error(helloAgain, "another stream replaced this one and has ended: reconnect")

var errFrozen = status.Error(codes.DeadlineExceeded, "stream timed out: the process is presumed frozen")

// whyEnded is what a stream's other side is told of its end: nothing, unless this side ended
// it with a status as the cause.
func whyEnded(ctx context.Context) error {
	if why, is := status.FromError(context.Cause(ctx)); is {
		return why.Err()
	}
	return nil
}
