package keeper

import (
	"bytes"
	"cmp"
	"context"
	"net"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/tunnel"
)

// serveTunnel connects a session of `gangd forward` to a port of the lane, until the stream or the attempt ends.
func (s *execSession) serveTunnel(port tunnel.Target) {
	streamEnd, tunnelEnd := net.Pipe()
	go func() {
		defer s.disconnect()
		for {
			in, err := s.stream.Recv()
			if err != nil {
				return
			}
			if len(in.GetStdin()) > 0 {
				_, _ = streamEnd.Write(in.GetStdin()) // fails once the tunnel has ended
			}
		}
	}()
	go func() {
		buffer := make([]byte, execChunkBytes)
		for {
			n, err := streamEnd.Read(buffer)
			if err != nil || !s.send(&linkpb.ExecOutput{Stdout: bytes.Clone(buffer[:n])}) {
				return
			}
		}
	}()
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	go func() {
		defer cancel()
		s.heartbeatWhileRunning(ctx)
	}()
	err := tunnel.Serve(ctx, tunnelEnd, attemptPort{s, port})
	reason := "the tunnel closed: " + err.Error()
	if s.commands.checkSpawn(s.attempt) != nil {
		reason = "the attempt ended"
	}
	s.send(&linkpb.ExecOutput{Error: reason})
}

// heartbeatWhileRunning returns when ctx or the attempt has ended.
func (s *execSession) heartbeatWhileRunning(ctx context.Context) {
	for s.commands.checkSpawn(s.attempt) == nil {
		select {
		case <-time.After(execHeartbeat):
			s.send(new(linkpb.ExecOutput))
		case <-ctx.Done():
			return
		}
	}
}

// attemptPort is a port that is reachable only during the session's attempt. This prevents a session from reaching
// the next gang in a reused lane.
type attemptPort struct {
	session *execSession
	port    tunnel.Target
}

func (p attemptPort) checkAttempt() error { return p.session.commands.checkSpawn(p.session.attempt) }

// Check implements tunnel.Target.
func (p attemptPort) Check() error {
	err := p.port.Check()
	return cmp.Or(p.checkAttempt(), err)
}

// Dial implements tunnel.Target. It checks the attempt after connecting: if the attempt is still running then, it has
// been running throughout.
func (p attemptPort) Dial(ctx context.Context) (net.Conn, error) {
	if err := p.checkAttempt(); err != nil {
		return nil, err
	}
	conn, err := p.port.Dial(ctx)
	if ended := p.checkAttempt(); ended != nil {
		if err == nil {
			conn.Close()
		}
		return nil, ended
	}
	return conn, err
}
