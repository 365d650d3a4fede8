// Package tunnel carries the TCP connections of `gangd forward` over one session between a client and a keeper.
//
// The keeper first sends a status line, which says whether the port could be reached now. The rest is a yamux
// session (https://github.com/hashicorp/yamux/blob/master/spec.md), in which the client opens a stream for each
// connection. The keeper begins each stream with another status line. A status line is empty, or gives the
// reason for a refusal.
package tunnel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-yamux/v5"
)

const (
	// MaxConnections is the maximum number of concurrent connections in a tunnel.
	MaxConnections = 128
	// writeTimeout allows for a slow network, on which a write or a ping waits behind other streams' data.
	writeTimeout   = time.Minute
	maxStatusBytes = 1 << 10
)

// ErrRefused is wrapped, with the keeper's reason, if the port cannot be reached.
var ErrRefused = errors.New("connection refused")

func config() *yamux.Config {
	c := yamux.DefaultConfig()
	c.LogOutput = io.Discard
	c.ConnectionWriteTimeout = writeTimeout
	c.MaxIncomingStreams = 0
	return c
}

// Target is the port at the keeper's end. Its errors are shown to the user.
type Target interface {
	// Check returns the error with which Dial would currently fail, without connecting.
	Check() error
	// Dial returns a connection that has a CloseWrite method.
	Dial(ctx context.Context) (net.Conn, error)
}

// Serve runs the keeper's end of a tunnel. It returns when the transport or ctx has ended, and all connections are closed.
func Serve(ctx context.Context, transport net.Conn, target Target) error {
	defer transport.Close()
	defer context.AfterFunc(ctx, func() { transport.Close() })()
	if err := writeStatus(transport, target.Check()); err != nil {
		return err
	}
	c := config()
	c.MaxIncomingStreams = 2 * MaxConnections // so that streams over the limit can still receive a refusal
	c.MaxStreamWindowSize = c.InitialStreamWindowSize
	session, err := yamux.Server(transport, c, nil)
	if err != nil {
		return err
	}
	var connections sync.WaitGroup
	defer connections.Wait()
	defer session.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	slots := make(chan struct{}, MaxConnections)
	for {
		accepted, err := session.AcceptStream()
		if err != nil {
			return err
		}
		connections.Go(func() { serveStream(ctx, stream{accepted}, target, slots) })
	}
}

// serveStream connects a stream to the target, if the slots semaphore has a free slot.
func serveStream(ctx context.Context, s stream, target Target, slots chan struct{}) {
	defer s.Close()
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	default:
		_ = writeStatus(s, fmt.Errorf("%d connections are open, which is the limit; close some", MaxConnections))
		return
	}
	conn, err := target.Dial(ctx)
	_ = writeStatus(s, err) // Join notices a broken stream
	if err == nil {
		Join(ctx, s, conn)
	}
}

// Client is the user's end of a tunnel.
type Client struct {
	// Refusal is why the port could not be reached when the tunnel opened, or "".
	Refusal string

	session *yamux.Session
}

// Open starts a tunnel, which lasts until the transport is closed. The tunnel closes the transport if the peer stops
// responding.
func Open(transport net.Conn) (*Client, error) {
	refusal, err := readStatus(transport)
	if err != nil {
		return nil, err
	}
	c := config()
	c.MaxStreamWindowSize = 4 * c.InitialStreamWindowSize // for downloads over high-latency networks
	session, err := yamux.Client(transport, c, nil)
	if err != nil {
		return nil, err
	}
	return &Client{Refusal: refusal, session: session}, nil
}

// Done is closed when the tunnel has ended.
func (c *Client) Done() <-chan struct{} { return c.session.CloseChan() }

// Dial connects to the port. The connection has a CloseWrite method.
func (c *Client) Dial(ctx context.Context) (net.Conn, error) {
	opened, err := c.session.OpenStream(ctx)
	if err != nil {
		return nil, err
	}
	s := stream{opened}
	stop := context.AfterFunc(ctx, func() { abort(s) })
	refusal, err := readStatus(s)
	switch {
	case !stop():
		err = ctx.Err()
	case refusal != "":
		err = fmt.Errorf("%w: %s", ErrRefused, refusal)
	}
	if err != nil {
		abort(s)
		return nil, err
	}
	return s, nil
}

func writeStatus(w io.Writer, refusal error) error {
	var line string
	if refusal != nil {
		line = strings.ReplaceAll(refusal.Error(), "\n", "; ")
	}
	_, err := io.WriteString(w, line[:min(len(line), maxStatusBytes-1)]+"\n")
	return err
}

// readStatus reads a status line, without consuming any bytes after it.
func readStatus(r io.Reader) (refusal string, _ error) {
	var line []byte
	var next [1]byte
	for range maxStatusBytes {
		if _, err := io.ReadFull(r, next[:]); err != nil {
			return "", err
		}
		if next[0] == '\n' {
			return string(line), nil
		}
		line = append(line, next[0])
	}
	return "", fmt.Errorf("the tunnel's status line exceeds %d bytes", maxStatusBytes)
}
