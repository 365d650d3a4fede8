package client

import (
	"context"
	"errors"
	"net"
	"net/url"
	"strconv"

	"github.com/gangd/gangd/internal/tunnel"
)

// ErrPortRefused is wrapped by Tunnel.Dial if the gang's processes do not listen on the port, or the tunnel
// is full. The tunnel stays usable.
var ErrPortRefused = tunnel.ErrRefused

var errTunnelSilent = errors.New("the tunnel stopped responding")

// ForwardRequest names a TCP port of a gang's member.
type ForwardRequest struct {
	Member int
	Port   int
}

// Tunnel carries connections to one port. It is safe for concurrent use.
type Tunnel struct {
	// Warning is the reason why Dial would have been refused when the tunnel opened, for example because nothing
	// listens on the port yet. It is empty if Dial would have succeeded.
	Warning string

	streams *tunnel.Client
	stop    context.CancelCauseFunc
	done    chan struct{}
	err     error // set before done is closed
}

// Forward opens a tunnel to a port that a running gang's processes listen on, now or later. It needs the
// same permission as Exec. The tunnel ends with ctx, the gang's attempt, or a change of leader.
func (c *Client) Forward(ctx context.Context, id string, req ForwardRequest) (*Tunnel, error) {
	query := url.Values{"member": {strconv.Itoa(req.Member)}, "port": {strconv.Itoa(req.Port)}}
	conn, err := c.dialSession(ctx, withQuery(gangPath(id)+"/forward", query))
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancelCause(ctx)
	t := &Tunnel{stop: stop, done: make(chan struct{})}
	tunnelEnd, sessionEnd := net.Pipe()
	context.AfterFunc(ctx, func() { sessionEnd.Close() })
	go func() {
		defer close(t.done)
		defer conn.CloseNow()
		_, err := c.runSession(ctx, conn, ExecRequest{Stdin: sessionEnd, Stdout: sessionEnd})
		stop(err)
		t.err = context.Cause(ctx)
	}()
	t.streams, err = tunnel.Open(tunnelEnd)
	if err != nil {
		stop(err)
		return nil, t.Wait()
	}
	t.Warning = t.streams.Refusal
	go func() {
		<-t.streams.Done()
		stop(errTunnelSilent)
	}()
	return t, nil
}

// Dial opens a connection to the port. Like a *net.TCPConn, it has a CloseWrite method.
func (t *Tunnel) Dial(ctx context.Context) (net.Conn, error) { return t.streams.Dial(ctx) }

// Wait blocks until the tunnel has ended, and returns the cause. After Close, the cause is net.ErrClosed.
func (t *Tunnel) Wait() error {
	<-t.done
	return t.err
}

// Close ends the tunnel and its connections.
func (t *Tunnel) Close() error {
	t.stop(net.ErrClosed)
	<-t.done
	return nil
}
