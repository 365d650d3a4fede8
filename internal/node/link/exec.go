package link

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// An exec session has its own connection, so that its data never delays orders or reports. It ends with the keeper's
// stream, which detects a dead peer and a change of leader for both.

const (
	// execOpenTimeout is how long a keeper may take to connect.
	execOpenTimeout = 10 * time.Second
	// maxQueuedExecs limits the exec requests queued for one keeper, separately from its orders.
	maxQueuedExecs = 16
	// maxKeeperExecs limits a keeper's sessions, including those whose command is being killed.
	maxKeeperExecs = 64
)

// ErrKeeperUnreachable is returned by OpenExec if the keeper is not connected, or does not open the session.
var ErrKeeperUnreachable = errors.New("the keeper is unreachable")

// ExecStream is the agent's side of a session.
type ExecStream interface {
	Send(*linkpb.ExecInput) error
	Recv() (*linkpb.ExecOutput, error)
}

func isExec(info *grpc.StreamServerInfo) bool {
	return info.FullMethod == linkpb.Link_Exec_FullMethodName
}

// pendingExec is a session that awaits its keeper's connection.
type pendingExec struct {
	ctx    context.Context
	owner  context.Context // context of the stream that carried the order
	opened chan openedExec // capacity 1
}

type openedExec struct {
	stream ExecStream
	first  *linkpb.ExecOutput
}

// OpenExec orders a keeper to open a session, which lasts until ctx ends. It returns the stream and the keeper's
// first message. If port is 0, the session runs a command. Otherwise it is a tunnel to that port.
func (s *Server) OpenExec(ctx context.Context, to Keeper, id gang.ID, attempt int, port uint16) (ExecStream, *linkpb.ExecOutput, error) {
	s.mu.Lock()
	k := s.keepers[to]
	fence := s.leader.Fence
	s.mu.Unlock()
	if k == nil {
		return nil, nil, ErrKeeperUnreachable
	}
	k.expectAnswer()
	return openSession(ctx, s, k.ctx, k.execs, ErrKeeperUnreachable, func(session string) *linkpb.KeeperOrder {
		open := &linkpb.OpenExec{Session: session, Gang: string(id), Attempt: uint32(attempt), Port: uint32(port)}
		return &linkpb.KeeperOrder{Fence: fence, Order: &linkpb.KeeperOrder_OpenExec{OpenExec: open}}
	})
}

// openSession queues an order for the stream whose context is owner, and waits for the node to connect.
func openSession[O any](ctx context.Context, s *Server, owner context.Context, queue chan<- O, unreachable error, order func(session string) O) (ExecStream, *linkpb.ExecOutput, error) {
	session := rand.Text()
	pending := pendingExec{ctx, owner, make(chan openedExec, 1)}
	s.mu.Lock()
	s.execs[session] = pending
	s.mu.Unlock()
	defer s.takeExec(session)
	select {
	case queue <- order(session):
	default:
		return nil, nil, unreachable
	}
	select {
	case opened := <-pending.opened:
		return opened.stream, opened.first, nil
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	case <-owner.Done():
		return nil, nil, unreachable
	case <-time.After(execOpenTimeout):
		return nil, nil, fmt.Errorf("%w: it did not connect within %v", unreachable, execOpenTimeout)
	}
}

func (s *Server) takeExec(session string) (pendingExec, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	pending, found := s.execs[session]
	delete(s.execs, session)
	return pending, found
}

// Exec implements linkpb.LinkServer. The session ID is a secret that was sent only to the lane's keeper.
func (s *Server) Exec(stream linkpb.Link_ExecServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	pending, found := s.takeExec(first.GetSession())
	if !found {
		return status.Error(codes.NotFound, "unknown or expired exec session")
	}
	// Close the connection, because a gRPC status would wait behind input that the command does not read.
	defer connInfoOf(stream.Context()).conn.Close()
	pending.opened <- openedExec{stream, first}
	select {
	case <-pending.ctx.Done():
	case <-pending.owner.Done():
	case <-stream.Context().Done():
	}
	return nil
}

// ExecHandler serves one session in a keeper. Its stream is closed when it returns.
type ExecHandler func(ctx context.Context, order *linkpb.KeeperOrder, stream linkpb.Link_ExecClient)

// agentAddressKey holds the agent's address in the context of a client's stream.
type agentAddressKey struct{}

// serveExec connects to the agent that sent the order. ctx is the context of the stream that carried the order.
func serveExec(ctx context.Context, cfg ClientConfig, serve func(context.Context, linkpb.Link_ExecClient)) error {
	ctx = metadata.NewOutgoingContext(ctx, nil) // drops that stream's token, which may have been replaced
	ctx, conn, err := newDialer(cfg.Credentials).connect(ctx, ctx.Value(agentAddressKey{}).(string))
	if err != nil {
		return err
	}
	defer conn.Close()
	stream, err := linkpb.NewLinkClient(conn).Exec(ctx)
	if err == nil {
		serve(ctx, stream)
	}
	return err
}

// deliverExecs returns an order handler that starts exec sessions, and passes other orders to next.
func deliverExecs(cfg ClientConfig, next func(context.Context, *linkpb.KeeperOrder)) func(context.Context, *linkpb.KeeperOrder) {
	if cfg.Exec == nil {
		return next
	}
	running := make(chan struct{}, maxKeeperExecs)
	return func(ctx context.Context, order *linkpb.KeeperOrder) {
		if order.GetOpenExec() == nil {
			next(ctx, order)
			return
		}
		startSession(ctx, cfg, running, func(ctx context.Context, stream linkpb.Link_ExecClient) { cfg.Exec(ctx, order, stream) })
	}
}

// startSession serves a session in the background, if the running semaphore has a free slot.
func startSession(ctx context.Context, cfg ClientConfig, running chan struct{}, serve func(context.Context, linkpb.Link_ExecClient)) {
	select {
	case running <- struct{}{}:
	default:
		cfg.Log.Warn("ignoring an exec request: too many sessions", "limit", cap(running))
		return
	}
	go func() {
		defer func() { <-running }()
		if err := serveExec(ctx, cfg, serve); err != nil {
			cfg.Log.Warn("failed to connect an exec session", "error", err)
		}
	}()
}
