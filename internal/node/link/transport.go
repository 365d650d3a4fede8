package link

import (
	"context"
	"errors"
	"io"
	"math"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// Limits of one connection.
const (
	maxHeaderBytes = 16 << 10
	// The buffers are small because there are thousands of connections, and most messages are heartbeats and
	// renewals. grpc-go pools write buffers, but in a burst of renewals every connection holds one.
	readBufferBytes  = 2 << 10
	writeBufferBytes = 4 << 10
	// sendTimeout is how long a client that does not read may block a message.
	sendTimeout = 4 * time.Second
	// halfClosedTimeout is how long a stream may stay open after the client has sent everything.
	halfClosedTimeout = 2 * time.Minute
)

// newGRPCServer returns the gRPC server of the link. All its connections close
// when ctx ends. grpc-go's default keepalive policy stops floods of pings.
func (s *Server) newGRPCServer(ctx context.Context) *grpc.Server {
	security := insecure.NewCredentials()
	if s.guard.TLS != nil {
		security = credentials.NewTLS(s.guard.TLS)
	}
	server := grpc.NewServer(
		grpc.Creds(timedCredentials{security, ctx, s.idleTimeout, s.log}),
		grpc.ChainStreamInterceptor(s.authenticate, s.enforceTimeouts),
		grpc.MaxConcurrentStreams(1), // so that the connection limit also limits streams
		grpc.MaxRecvMsgSize(maxMessageBytes),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.ReadBufferSize(readBufferBytes),
		grpc.WriteBufferSize(writeBufferBytes),
		grpc.StaticConnWindowSize(windowBytes),
		grpc.StaticStreamWindowSize(windowBytes),
	)
	linkpb.RegisterLinkServer(server, s)
	return server
}

// timedCredentials gives each connection a deadline for its first authenticated
// message. grpc-go's idle timeout is not enough: any stream restarts it, even
// one that is refused or stays silent.
type timedCredentials struct {
	credentials.TransportCredentials
	ctx  context.Context
	idle time.Duration
	log  hclog.Logger
}

// ServerHandshake implements credentials.TransportCredentials.
func (t timedCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	// Closing the socket fails grpc-go's read, and it then calls conn.Close.
	abort := func() { raw.Close() }
	conn := &timedConn{Conn: raw, expiry: time.AfterFunc(t.idle, abort), detach: context.AfterFunc(t.ctx, abort)}
	secured, info, err := t.TransportCredentials.ServerHandshake(conn)
	if err != nil {
		t.log.Debug("TLS handshake on the link failed", "from", raw.RemoteAddr(), "error", err)
		conn.Close()
		return nil, nil, err
	}
	return secured, connInfo{info, conn}, nil
}

// connInfo makes a connection available to its streams.
type connInfo struct {
	credentials.AuthInfo
	conn *timedConn
}

func connInfoOf(ctx context.Context) (info connInfo) {
	if p, ok := peer.FromContext(ctx); ok {
		info, _ = p.AuthInfo.(connInfo)
	}
	return info
}

// timedConn is a connection that closes when its timer expires.
type timedConn struct {
	net.Conn
	expiry *time.Timer
	detach func() bool
}

// Close implements net.Conn.
func (c *timedConn) Close() error {
	c.expiry.Stop()
	c.detach()
	return c.Conn.Close()
}

// enforceTimeouts disconnects a client that sends no first message, stops
// reading, or stays connected after its stream.
func (s *Server) enforceTimeouts(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
	conn := connInfoOf(stream.Context()).conn
	timed := &timedStream{ServerStream: stream, expiry: conn.expiry, blocked: time.AfterFunc(math.MaxInt64, func() { conn.Close() })}
	timed.mayBlock = isExec(info)
	defer timed.blocked.Stop()
	defer timed.advance(streamEnded, s.idleTimeout)
	return serve(server, timed)
}

type streamPhase int

const (
	streamOpened streamPhase = iota
	streamActive
	streamHalfClosed
	streamEnded
)

// timedStream sets the expiry of its connection according to its phase.
type timedStream struct {
	grpc.ServerStream
	expiry, blocked *time.Timer
	// mayBlock disables sendTimeout. It is set for exec sessions, whose command need not read its input.
	mayBlock bool

	mu    sync.Mutex // a receiving goroutine may outlive the handler
	phase streamPhase
}

func (s *timedStream) advance(to streamPhase, timeout time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if to > s.phase {
		s.phase = to
		s.expiry.Reset(timeout)
	}
}

// RecvMsg implements grpc.ServerStream.
func (s *timedStream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err == nil {
		s.advance(streamActive, math.MaxInt64)
	} else if errors.Is(err, io.EOF) {
		s.advance(streamHalfClosed, halfClosedTimeout)
	}
	return err
}

// SendMsg implements grpc.ServerStream.
func (s *timedStream) SendMsg(m any) error {
	if !s.mayBlock {
		s.blocked.Reset(sendTimeout)
		defer s.blocked.Stop()
	}
	return s.ServerStream.SendMsg(m)
}
