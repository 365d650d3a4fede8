package allreduce

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/gangd/gangd/internal/retry"
)

const (
	// DefaultJoinTimeout limits how long ranks wait for each other at the start.
	DefaultJoinTimeout = 30 * time.Second

	// DefaultOpTimeout limits one reduction or gather. It includes the wait for slower ranks, which reach the operation later.
	DefaultOpTimeout = 30 * time.Second

	// handshakeTimeout limits one handshake, so that a silent client cannot keep one of acceptAll's slots forever.
	handshakeTimeout = 5 * time.Second

	// These bound the delay between attempts to dial, or to listen on a port that is not free yet.
	minRetryDelay = 10 * time.Millisecond
	maxRetryDelay = 250 * time.Millisecond
)

var (
	// ErrPeerLost means that a rank is disconnected, unresponsive or out of sync. Another attempt may succeed.
	ErrPeerLost = errors.New("peer lost")

	// ErrRefused means that rank 0 did not accept this rank.
	ErrRefused = errors.New("refused by rank 0")
)

// Config holds this rank's identity, and the address of rank 0.
type Config struct {
	Addr    string // host:port that rank 0 listens on
	Gang    string
	Attempt int
	Rank    int
	World   int
	Model   string // ranks with a different model are refused

	JoinTimeout time.Duration // 0 means DefaultJoinTimeout
	OpTimeout   time.Duration // 0 means DefaultOpTimeout
}

// Join connects the ranks. On rank 0, it returns once all ranks have been accepted. On any other rank, it returns
// once rank 0 has accepted that rank. The group is aborted when ctx ends.
func Join(ctx context.Context, cfg Config) (*Group, error) {
	cfg.JoinTimeout = cmp.Or(cfg.JoinTimeout, DefaultJoinTimeout)
	cfg.OpTimeout = cmp.Or(cfg.OpTimeout, DefaultOpTimeout)
	joinCtx, cancel := context.WithTimeoutCause(ctx, cfg.JoinTimeout,
		fmt.Errorf("%w: not all %d ranks joined within %v", ErrPeerLost, cfg.World, cfg.JoinTimeout))
	defer cancel()
	var conns []net.Conn
	var err error
	switch {
	case cfg.World == 1:
	case cfg.Rank == 0:
		conns, err = acceptRanks(joinCtx, cfg)
	default:
		conns, err = dial(joinCtx, cfg)
	}
	if err != nil {
		return nil, fmt.Errorf("join gang %q attempt %d as rank %d at %s: %w", cfg.Gang, cfg.Attempt, cfg.Rank, cfg.Addr, err)
	}
	return newGroup(ctx, cfg, conns), nil
}

// arrival is a connection to rank 0 whose hello is valid.
type arrival struct {
	conn net.Conn
	rank int // the rank that the hello names
}

// acceptRanks is rank 0's side of Join. It accepts connections until every other rank has one.
func acceptRanks(ctx context.Context, cfg Config) ([]net.Conn, error) {
	listener, err := listen(ctx, cfg.Addr)
	if err != nil {
		return nil, err
	}
	defer listener.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { listener.Close() })
	defer stop()

	arrivals := make(chan arrival)
	go acceptAll(ctx, listener, cfg, arrivals)
	conns := make([]net.Conn, cfg.World)
	for missing := cfg.World - 1; missing > 0; {
		select {
		case arrived := <-arrivals:
			if conns[arrived.rank] != nil {
				refuse(arrived.conn, fmt.Sprintf("rank %d has already joined", arrived.rank))
				continue
			}
			if err := sendAccept(arrived.conn); err != nil {
				arrived.conn.Close()
				continue
			}
			conns[arrived.rank] = arrived.conn
			missing--
		case <-ctx.Done():
			closeAll(conns)
			return nil, context.Cause(ctx)
		}
	}
	return conns, nil
}

// acceptAll reads the hello of every client, and passes the valid ones to arrivals. It limits the concurrent
// handshakes to twice the world size.
func acceptAll(ctx context.Context, listener net.Listener, cfg Config, arrivals chan<- arrival) {
	slots := make(chan struct{}, 2*cfg.World)
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			conn.Close()
			return
		}
		go func() {
			defer func() { <-slots }()
			rank, reason := readHello(conn, cfg)
			if reason != "" {
				refuse(conn, reason)
				return
			}
			select {
			case arrivals <- arrival{conn, rank}:
			case <-ctx.Done():
				conn.Close()
			}
		}()
	}
}

// readHello reads and validates a hello. It returns the rank, or the reason to refuse it.
func readHello(conn net.Conn, cfg Config) (rank int, reason string) {
	if err := conn.SetReadDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return 0, err.Error()
	}
	f, err := readFrame(conn, maxHelloBytes)
	if err != nil {
		return 0, "no hello: " + err.Error()
	}
	h, err := decodeHello(f)
	switch {
	case err != nil:
		return 0, "no hello: " + err.Error()
	case h.Gang != cfg.Gang:
		return 0, fmt.Sprintf("this is gang %q, not %q", cfg.Gang, h.Gang)
	case h.Attempt != cfg.Attempt:
		return 0, fmt.Sprintf("this is attempt %d, not %d", cfg.Attempt, h.Attempt)
	case h.World != cfg.World:
		return 0, fmt.Sprintf("the world size is %d, not %d", cfg.World, h.World)
	case h.Rank < 1 || h.Rank >= cfg.World:
		return 0, fmt.Sprintf("rank %d is out of range", h.Rank)
	case h.Model != cfg.Model:
		return 0, fmt.Sprintf("this is model %q, not %q", cfg.Model, h.Model)
	}
	return h.Rank, ""
}

// sendAccept tells a rank that it has joined, and clears the connection's deadlines.
func sendAccept(conn net.Conn) error {
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return err
	}
	if err := writeFrame(conn, frame{kind: kindAccept}); err != nil {
		return err
	}
	return conn.SetDeadline(time.Time{})
}

// refuse sends the reason for a refusal, on a best-effort basis, and closes the connection.
func refuse(conn net.Conn, reason string) {
	if conn.SetWriteDeadline(time.Now().Add(handshakeTimeout)) == nil {
		_ = writeFrame(conn, frame{kind: kindRefuse, payload: []byte(reason)})
	}
	conn.Close()
}

// listen retries until ctx ends, because an attempt that has just ended may still hold the port.
func listen(ctx context.Context, addr string) (net.Listener, error) {
	var config net.ListenConfig
	for delays := retry.Exponential(minRetryDelay, maxRetryDelay); ; {
		listener, err := config.Listen(ctx, "tcp", addr)
		if err == nil {
			return listener, nil
		}
		if retry.Sleep(ctx, delays.NextBackOff()) != nil {
			return nil, fmt.Errorf("%w (last: %w)", context.Cause(ctx), err)
		}
	}
}

// dial is the other ranks' side of Join. It retries, because rank 0 may start later, and the port may still belong to
// an attempt that is ending. On timeout, the error includes rank 0's refusal if there was one, or else the last
// error.
func dial(ctx context.Context, cfg Config) ([]net.Conn, error) {
	var refusal error
	for delays := retry.Exponential(minRetryDelay, maxRetryDelay); ; {
		conn, err := dialOnce(ctx, cfg)
		if err == nil {
			return []net.Conn{conn}, nil
		}
		if errors.Is(err, ErrRefused) {
			refusal = err
		}
		if retry.Sleep(ctx, delays.NextBackOff()) != nil {
			return nil, fmt.Errorf("%w (last: %w)", context.Cause(ctx), cmp.Or(refusal, err))
		}
	}
}

func dialOnce(ctx context.Context, cfg Config) (net.Conn, error) {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "tcp", cfg.Addr)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	if err := sendHello(conn, cfg); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// sendHello sends a hello and waits for rank 0's response, which another handshake may delay.
func sendHello(conn net.Conn, cfg Config) error {
	payload, err := encodeHello(hello{Gang: cfg.Gang, Attempt: cfg.Attempt, Rank: cfg.Rank, World: cfg.World, Model: cfg.Model})
	if err != nil {
		return err
	}
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return err
	}
	if err := writeFrame(conn, frame{kind: kindHello, payload: payload}); err != nil {
		return fmt.Errorf("send the hello: %w", err)
	}
	f, err := readFrame(conn, maxHelloBytes)
	if err != nil {
		return fmt.Errorf("wait for rank 0's answer: %w", err)
	}
	switch f.kind {
	case kindAccept:
		return conn.SetDeadline(time.Time{})
	case kindRefuse:
		return fmt.Errorf("%w: %s", ErrRefused, f.payload)
	}
	return fmt.Errorf("rank 0 answered with a frame of kind %d", f.kind)
}

func closeAll(conns []net.Conn) {
	for _, c := range conns {
		if c != nil {
			c.Close()
		}
	}
}
