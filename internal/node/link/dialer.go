package link

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// spareFor is how long an unused connection is kept: longer than backoffMax, and shorter than idleTimeout.
const spareFor = 4 * time.Second

// dialer provides the connections for a sequence of streams. During a failover, all nodes open several
// streams to the future leader at once, so it reuses connections to save that agent the handshakes.
type dialer struct {
	credentials Credentials
	options     []grpc.DialOption
	spares      map[string]spare // by address
}

type spare struct {
	conn   *grpc.ClientConn
	expiry *time.Timer // closes conn
}

func newDialer(c Credentials, options ...grpc.DialOption) *dialer {
	return &dialer{credentials: c, options: options, spares: make(map[string]spare)}
}

// connect returns a connection for one stream, and a context that carries the node's token.
func (d *dialer) connect(ctx context.Context, address string) (context.Context, *grpc.ClientConn, error) {
	ctx, err := d.credentials.show(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errCredentials, err)
	}
	s, found := d.spares[address]
	delete(d.spares, address)
	if found && s.expiry.Stop() {
		return ctx, s.conn, nil
	}
	transport, err := d.credentials.transport(address)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errCredentials, err)
	}
	conn, err := grpc.NewClient("passthrough:///"+address, append([]grpc.DialOption{
		transport,
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
		grpc.WithStaticConnWindowSize(windowBytes), grpc.WithStaticStreamWindowSize(windowBytes),
		grpc.WithNoProxy(),
	}, d.options...)...)
	if err != nil {
		return nil, nil, fmt.Errorf("dial gangd's link at %s: %w", address, err)
	}
	return ctx, conn, nil
}

// release closes a connection, unless its stream ended in a way that shows that the agent answers.
func (d *dialer) release(address string, conn *grpc.ClientConn, ended error) {
	if status.Code(ended) == helloAgain || errors.Is(ended, errLeaderless) || errors.Is(ended, errMoved) {
		d.spares[address] = spare{conn, time.AfterFunc(spareFor, func() { conn.Close() })}
		return
	}
	conn.Close()
}

func (d *dialer) close() {
	for _, s := range d.spares {
		if s.expiry.Stop() {
			s.conn.Close()
		}
	}
}
