package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// Server serves the streams of one service.
type Server struct {
	// TLS is nil where connections are plain.
	TLS *tls.Config
	// Interceptor is called for each stream, and calls its handler.
	Interceptor grpc.StreamServerInterceptor
	// MaxMessageBytes bounds what a client says at one time.
	MaxMessageBytes int
	// IdleTimeout is how long a client may take for each of these: its TLS handshake, its HTTP/2 preface, to
	// open its stream, and to send its first message.
	IdleTimeout time.Duration
	// Failed is told why a connection ended before a stream was open on it.
	Failed func(from net.Addr, err error)

	service string
	server  any
	methods map[string]grpc.StreamHandler

	mu      sync.Mutex
	stopped bool
	open    map[net.Conn]struct{}
	serving sync.WaitGroup
}

// RegisterService implements grpc.ServiceRegistrar. Of the service only streams are served.
func (s *Server) RegisterService(service *grpc.ServiceDesc, server any) {
	s.service, s.server = service.ServiceName, server
	s.methods = make(map[string]grpc.StreamHandler)
	for _, m := range service.Streams {
		s.methods["/"+service.ServiceName+"/"+m.StreamName] = m.Handler
	}
}

// Serve answers on the listener until that is closed, which is no error.
func (s *Server) Serve(l net.Listener) error {
	for {
		c, err := l.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return nil
		case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE), errors.Is(err, syscall.ENOBUFS), errors.Is(err, syscall.ENOMEM):
			time.Sleep(acceptAgain) // until others leave
		case err != nil:
			return fmt.Errorf("accept a connection: %w", err)
		case s.take(c):
			go func() {
				defer s.leave(c)
				s.serve(c)
			}()
		default:
			c.Close()
		}
	}
}

func (s *Server) take(c net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return false
	}
	if s.open == nil {
		s.open = make(map[net.Conn]struct{})
	}
	s.open[c] = struct{}{}
	s.serving.Add(1)
	return true
}

func (s *Server) leave(c net.Conn) {
	c.Close()
	s.mu.Lock()
	delete(s.open, c)
	s.mu.Unlock()
	s.serving.Done()
}

// Stop waits until all streams have ended, and ends those that have not after wait. Nothing is served
// any more.
func (s *Server) Stop(wait time.Duration) {
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	late := time.AfterFunc(wait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.open {
			c.Close()
		}
	})
	defer late.Stop()
	s.serving.Wait()
}

// serve serves the one stream of a connection.
func (s *Server) serve(c net.Conn) {
	about := &peer.Peer{Addr: c.RemoteAddr(), LocalAddr: c.LocalAddr()}
	raw := c
	if s.TLS != nil {
		secure := tls.Server(c, s.TLS)
		if err := errors.Join(c.SetDeadline(time.Now().Add(s.IdleTimeout)), secure.Handshake()); err != nil {
			s.Failed(about.Addr, fmt.Errorf("TLS handshake: %w", err))
			return
		}
		about.AuthInfo = credentials.TLSInfo{State: secure.ConnectionState()}
		c = secure
	}
	ctx, cancel := context.WithCancel(peer.NewContext(context.Background(), about))
	defer cancel()
	stream := &stream{conn: c, cancel: cancel, maxMessageBytes: s.MaxMessageBytes}
	method, err := stream.begin(ctx, s.IdleTimeout)
	if err != nil {
		s.Failed(about.Addr, fmt.Errorf("open a stream: %w", err))
		return
	}
	handled := make(chan struct{})
	go func() {
		defer close(handled)
		stream.end(s.handle(stream, method))
	}()
	stream.read()
	raw.Close()
	<-handled
}

func (s *Server) handle(stream *stream, method string) error {
	handler, known := s.methods[method]
	if !known {
		return status.Errorf(codes.Unimplemented, "%.100q is no stream of %s", method, s.service)
	}
	return s.Interceptor(s.server, stream, &grpc.StreamServerInfo{FullMethod: method, IsClientStream: true, IsServerStream: true}, handler)
}
