package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
)

const (
	// MaxExecInputBytes limits the size of an encoded ExecInput.
	MaxExecInputBytes  = 64 << 10
	maxExecOutputBytes = 2 << 20
	stdinChunkBytes    = 32 << 10
)

// TerminalSize is the size of a terminal, in characters.
type TerminalSize struct {
	Rows    uint16 `json:"rows"`
	Columns uint16 `json:"columns"`
}

// ExecInput is a WebSocket message from the client of an exec session.
type ExecInput struct {
	Stdin      []byte       `json:"stdin,omitempty"`
	CloseStdin bool         `json:"close_stdin,omitempty"`
	Size       TerminalSize `json:"size,omitzero"`
}

// ExecOutput is a WebSocket message to the client of an exec session. The last message has ExitCode or Error, and an
// empty message is a heartbeat.
type ExecOutput struct {
	Stdout []byte `json:"stdout,omitempty"`
	Stderr []byte `json:"stderr,omitempty"`
	// ExitCode is 128 plus the signal's number if a signal killed the command.
	ExitCode *int   `json:"exit_code,omitempty"`
	Error    string `json:"error,omitempty"`
}

// ExecRequest describes a command to run in a member's lane. Only Command is required.
type ExecRequest struct {
	Member  int
	Command []string
	// TTY allocates a terminal of type Term, whose output all goes to Stdout.
	TTY  bool
	Term string
	// Size is the terminal's first size, and Resize delivers later ones.
	Size   TerminalSize
	Resize <-chan TerminalSize
	// A Read of Stdin may still be in progress when Exec returns.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Connected is called before the first input or output. If it returns an error, the session ends.
	Connected func() error
}

// Exec runs a command beside a running gang's ranks, and returns its exit code. The command is
// killed if ctx ends first.
func (c *Client) Exec(ctx context.Context, id string, req ExecRequest) (int, error) {
	conn, err := c.dialSession(ctx, execPath(id, req))
	if err != nil {
		return 0, err
	}
	defer conn.CloseNow()
	return c.runSession(ctx, conn, req)
}

// runSession copies the request's input and output until the session's last message.
func (c *Client) runSession(ctx context.Context, conn *websocket.Conn, req ExecRequest) (int, error) {
	conn.SetReadLimit(maxExecOutputBytes)
	if req.Connected != nil {
		if err := req.Connected(); err != nil {
			return 0, err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go sendStdin(ctx, conn, req.Stdin)
	go sendSizes(ctx, conn, req.Resize)
	for {
		var out ExecOutput
		if err := wsjson.Read(ctx, conn, &out); err != nil {
			return 0, cmp.Or(ctx.Err(), fmt.Errorf("the session with %s was disconnected: %w", c.shownAddress, err))
		}
		if err := cmp.Or(writeOutput(req.Stdout, out.Stdout), writeOutput(req.Stderr, out.Stderr)); err != nil {
			return 0, err
		}
		if out.Error != "" {
			return 0, errors.New(out.Error)
		}
		if out.ExitCode != nil {
			return *out.ExitCode, nil
		}
	}
}

func execPath(id string, req ExecRequest) string {
	query := url.Values{"member": {strconv.Itoa(req.Member)}, "command": req.Command}
	if req.TTY {
		query.Set("tty", "true")
		query.Set("term", req.Term)
		query.Set("rows", strconv.Itoa(int(req.Size.Rows)))
		query.Set("columns", strconv.Itoa(int(req.Size.Columns)))
	}
	return withQuery(gangPath(id)+"/exec", query)
}

func (c *Client) dialSession(ctx context.Context, path string) (*websocket.Conn, error) {
	return retryWhileUnavailable(ctx, c, func() (*websocket.Conn, error) { return c.dialWebSocket(ctx, path) })
}

func (c *Client) dialWebSocket(ctx context.Context, path string) (*websocket.Conn, error) {
	header := make(http.Header)
	c.identify(header)
	conn, resp, err := websocket.Dial(ctx, c.address+path, &websocket.DialOptions{HTTPClient: c.http, HTTPHeader: header})
	switch {
	case err == nil:
		return conn, nil
	case resp == nil:
		return nil, c.connectionError(ctx, err)
	case resp.StatusCode == http.StatusSwitchingProtocols:
		return nil, err
	}
	return nil, c.responseError(resp)
}

func writeOutput(w io.Writer, data []byte) (err error) {
	if w != nil && len(data) > 0 {
		_, err = w.Write(data)
	}
	return err
}

// sendStdin forwards stdin to the session. Like sendSizes, it ignores errors of the connection, because runSession
// reports them when its own read fails.
func sendStdin(ctx context.Context, conn *websocket.Conn, stdin io.Reader) {
	for buffer := make([]byte, stdinChunkBytes); stdin != nil; {
		n, err := stdin.Read(buffer)
		if n > 0 && wsjson.Write(ctx, conn, ExecInput{Stdin: buffer[:n]}) != nil {
			return
		}
		if err != nil {
			break
		}
	}
	_ = wsjson.Write(ctx, conn, ExecInput{CloseStdin: true})
}

func sendSizes(ctx context.Context, conn *websocket.Conn, sizes <-chan TerminalSize) {
	for {
		select {
		case size, open := <-sizes:
			if !open || wsjson.Write(ctx, conn, ExecInput{Size: size}) != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}
