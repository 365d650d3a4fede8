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

// execAbortTimeout is how long a client has to read why its session was aborted.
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
	conn    *websocket.Conn
	session ExecSession
	limiter *rate.Limiter
	stall   time.Duration
}

// run starts the command, and returns the session's last message. ctx is that of the session.
func (e execRelay) run(ctx context.Context, abort context.CancelCauseFunc, closing <-chan struct{}, req client.ExecRequest) client.ExecOutput {
	// Cancelling a context that a WebSocket call uses closes the socket, so this context outlives the session's.
	socket, closeSocket := context.WithCancel(context.WithoutCancel(ctx))
	defer closeSocket()
	go func() {
		select {
		case <-closing:
			abort(errExecShutdown)
		case <-ctx.Done():
		}
		time.AfterFunc(execAbortTimeout, closeSocket)
	}()
	_ = e.session.Start(req) // output reports a failure
	e.conn.SetReadLimit(client.MaxExecInputBytes)
	go func() { abort(e.input(ctx, socket)) }()
	last, err := e.output(ctx, socket)
	if err != nil {
		last = client.ExecOutput{Error: cmp.Or(context.Cause(ctx), err).Error()}
		abort(err)
		_ = wsjson.Write(socket, e.conn, last)
		return last
	}
	// The client closes first. Otherwise its unread input would reset the connection, and discard output.
	select {
	case <-ctx.Done():
	case <-time.After(writeTimeout):
	}
	return last
}

func (e execRelay) input(ctx, socket context.Context) error {
	for {
		var in client.ExecInput
		if err := wsjson.Read(socket, e.conn, &in); err != nil {
			return errExecClientGone
		}
		if err := e.pace(ctx, len(in.Stdin)); err != nil {
			return err
		}
		_ = e.session.Send(in) // output reports a failure, after what the lane has sent
	}
}

// output copies the lane's messages to the client. That includes heartbeats, whose failure reveals a client that
// disconnected while its input was blocked.
func (e execRelay) output(ctx, socket context.Context) (client.ExecOutput, error) {
	for {
		out, err := e.session.Recv()
		if err != nil {
			return out, errExecLaneGone
		}
		if err := e.pace(ctx, len(out.Stdout)+len(out.Stderr)); err != nil {
			return out, err
		}
		writing, cancel := context.WithTimeout(socket, e.stall)
		err = wsjson.Write(writing, e.conn, out)
		cancel()
		if out.ExitCode != nil || out.Error != "" {
			return out, nil
		}
		if err != nil {
			return out, errExecClientGone
		}
	}
}

func (e execRelay) pace(ctx context.Context, bytes int) error {
	return e.limiter.WaitN(ctx, min(max(bytes, minExecMessageBytes), execBurstBytes))
}
