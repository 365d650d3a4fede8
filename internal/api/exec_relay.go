package api

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
	"golang.org/x/time/rate"

	"github.com/gangd/gangd/gangd/client"
)

// execAbortTimeout is how long a client has to read the reason why its session was aborted.
const execAbortTimeout = time.Second

// execStallTimeout is how long a client may leave output unread, as a pager does, before it loses its session.
const execStallTimeout = 15 * time.Minute

var (
	errExecClientGone = errors.New("the client disconnected or stopped reading")
	errExecShutdown   = errors.New("the agent is shutting down")
	errExecLaneGone   = errors.New("the connection to the lane closed: the attempt ended, the leader changed, or the node is unreachable")
)

// execRelay copies between a client and a lane. It buffers nothing, so the slower side sets the pace.
type execRelay struct {
	conn         *websocket.Conn
	session      ExecSession
	limiter      *rate.Limiter
	stallTimeout time.Duration
}

// run starts the command, relays its input and output, and returns the session's last message. ctx is the session's context.
func (e execRelay) run(ctx context.Context, abort context.CancelCauseFunc, closing <-chan struct{}, req client.ExecRequest) client.ExecOutput {
	// Cancelling a context that a WebSocket call uses closes the socket, so this context outlives the session's.
	socketCtx, closeSocket := context.WithCancel(context.WithoutCancel(ctx))
	defer closeSocket()
	go func() {
		select {
		case <-closing:
			abort(errExecShutdown)
		case <-ctx.Done():
		}
		time.AfterFunc(execAbortTimeout, closeSocket)
	}()
	_ = e.session.Start(req) // if this fails, copyOutput reports it
	e.conn.SetReadLimit(client.MaxExecInputBytes)
	go func() { abort(e.copyInput(ctx, socketCtx)) }()
	last, err := e.copyOutput(ctx, socketCtx)
	if err != nil {
		last = client.ExecOutput{Error: cmp.Or(context.Cause(ctx), err).Error()}
		abort(err)
		_ = wsjson.Write(socketCtx, e.conn, last)
		return last
	}
	// Wait for the client to close first. If the agent closed a socket with unread input, the connection would be
	// reset, and the client could lose output.
	select {
	case <-ctx.Done():
	case <-time.After(writeTimeout):
	}
	return last
}

// copyInput copies the client's messages to the lane, until the client disconnects or ctx ends.
func (e execRelay) copyInput(ctx, socketCtx context.Context) error {
	for {
		var in client.ExecInput
		if err := wsjson.Read(socketCtx, e.conn, &in); err != nil {
			return errExecClientGone
		}
		if err := e.throttle(ctx, len(in.Stdin)); err != nil {
			return err
		}
		_ = e.session.Send(in) // if this fails, copyOutput reports it after the lane's remaining output
	}
}

// copyOutput copies the lane's messages to the client. That includes heartbeats. A failed heartbeat reveals a client
// that disconnected while its input was blocked.
func (e execRelay) copyOutput(ctx, socketCtx context.Context) (client.ExecOutput, error) {
	for {
		out, err := e.session.Recv()
		if err != nil {
			return out, errExecLaneGone
		}
		if err := e.throttle(ctx, len(out.Stdout)+len(out.Stderr)); err != nil {
			return out, err
		}
		writeCtx, cancel := context.WithTimeout(socketCtx, e.stallTimeout)
		err = wsjson.Write(writeCtx, e.conn, out)
		cancel()
		if out.ExitCode != nil || out.Error != "" {
			return out, nil
		}
		if err != nil {
			return out, errExecClientGone
		}
	}
}

// throttle waits until the tenant's rate limit allows a message of the given size.
func (e execRelay) throttle(ctx context.Context, bytes int) error {
	return e.limiter.WaitN(ctx, min(max(bytes, minExecMessageBytes), execBurstBytes))
}
