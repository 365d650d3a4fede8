package rsh

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"
)

// joinAttempts is the number of attempts to join. Each step of an attempt may take up to handshakeTimeout.
const joinAttempts = 3

// dialer keeps a connection alive through ten minutes of packet loss.
var dialer = net.Dialer{
	Timeout:         handshakeTimeout,
	KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 30 * time.Second, Count: 19},
}

// Join connects a member to the Hub at host, and runs its commands. It returns nil once member 0 has
// ended, which may be before the call, or once the connection is lost.
func Join(ctx context.Context, host string, ticket Ticket, member int, run Runner) (err error) {
	if err := ticket.check(); err != nil {
		return err
	}
	hubKey := ticket.key(0).PublicKey().Marshal()
	s := server{config: new(ssh.ServerConfig), runner: func(string) Runner { return run }, sessions: make(chan struct{}, extraSessions)}
	s.config.AddHostKey(ticket.key(member))
	s.config.PublicKeyCallback = func(_ ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
		if !bytes.Equal(key.Marshal(), hubKey) {
			return nil, errors.New("not member 0 of this attempt")
		}
		return nil, nil
	}
	address := net.JoinHostPort(host, strconv.Itoa(ticket.port()))
	for range joinAttempts {
		err = s.dial(ctx, address)
		if err == nil || errors.Is(err, syscall.ECONNREFUSED) || ctx.Err() != nil {
			return nil
		}
	}
	return fmt.Errorf("connect to member 0 at %s: %w", address, err)
}

func (s server) dial(ctx context.Context, address string) error {
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	serve, err := s.handshake(conn)
	if err == nil {
		serve()
	}
	return err
}
