package link

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// idleConnLifetime is how long an unused connection is kept. It is longer than backoffMax, and shorter than idleTimeout.
const idleConnLifetime = 4 * time.Second

// dialer provides the connections for a sequence of streams. During a failover, all nodes open several
// streams to the future leader at once, so it reuses connections to save that agent the handshakes.
type dialer struct {
	credentials Credentials
	options     []grpc.DialOption
	idleConns   map[string]idleConn // keyed by agent address
}

type idleConn struct {
	conn   *grpc.ClientConn
	expiry *time.Timer // closes conn
}

func newDialer(c Credentials, options ...grpc.DialOption) *dialer {
	return &dialer{credentials: c, options: options, idleConns: make(map[string]idleConn)}
}

// connect returns a connection for one stream, and a context that carries the node's token.
func (d *dialer) connect(ctx context.Context, address string) (context.Context, *grpc.ClientConn, error) {
	ctx, err := d.credentials.withToken(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errCredentials, err)
	}
	idle, found := d.idleConns[address]
	delete(d.idleConns, address)
	if found && idle.expiry.Stop() {
		return ctx, idle.conn, nil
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

// release keeps a connection for reuse if the way its stream ended shows that the agent is responsive. Otherwise it
// closes the connection.
func (d *dialer) release(address string, conn *grpc.ClientConn, streamErr error) {
	if status.Code(streamErr) == codeReconnect || errors.Is(streamErr, errLeaderless) || errors.Is(streamErr, errRedirected) {
		d.idleConns[address] = idleConn{conn, time.AfterFunc(idleConnLifetime, func() { conn.Close() })}
		return
	}
	conn.Close()
}

func (d *dialer) close() {
	for _, idle := range d.idleConns {
		if idle.expiry.Stop() {
			idle.conn.Close()
		}
	}
}
