package rsh

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/net/netutil"

	"github.com/gangd/gangd/internal/node/portrange"
)

const (
	// maxUnauthenticated limits the unauthenticated connections, beyond one for each member.
	maxUnauthenticated = 64
	// acceptPause is the wait after a failed accept, such as for lack of descriptors.
	acceptPause = 100 * time.Millisecond
)

// Hub is member 0's side of the remote shell. It passes commands from the lane's Unix socket to the members.
type Hub struct {
	ticket      Ticket
	hosts       []string
	memberByKey map[string]int
	members     []member // indexed by member number; entry 0 is unused
	// joinTimeout limits a command's wait for a member that has not started yet.
	joinTimeout time.Duration
	listener    net.Listener

	mu             sync.Mutex
	missingMembers int
}

type member struct {
	joined chan struct{} // closed when client is set
	client *ssh.Client
}

// Listen opens a Hub on a free port in ports. It listens until all members have joined or ctx ends. hosts names the
// members in order. The end of ctx also disconnects the members, which signals to them that member 0 has ended.
func Listen(ctx context.Context, address string, ports portrange.Range, hosts []string, joinTimeout time.Duration) (*Hub, error) {
	config := net.ListenConfig{KeepAliveConfig: dialer.KeepAliveConfig}
	listener, err := ports.Listen(ctx, config, address)
	if err != nil { // the address may not be local, as with NAT
		listener, err = ports.Listen(ctx, config, "")
		if err != nil {
			return nil, fmt.Errorf("listen for the other members: %w", err)
		}
	}
	h := &Hub{
		ticket: make(Ticket, portBytes+secretBytes), hosts: hosts, memberByKey: make(map[string]int), members: make([]member, len(hosts)),
		joinTimeout: joinTimeout, listener: netutil.LimitListener(listener, len(hosts)+maxUnauthenticated), missingMembers: len(hosts) - 1,
	}
	binary.BigEndian.PutUint16(h.ticket, uint16(listener.Addr().(*net.TCPAddr).Port))
	_, _ = rand.Read(h.ticket[portBytes:]) // never fails
	for i := 1; i < len(hosts); i++ {
		h.memberByKey[string(h.ticket.key(i).PublicKey().Marshal())] = i
		h.members[i].joined = make(chan struct{})
	}
	go acceptAll(ctx, h.listener, h.serveMember)
	return h, nil
}

// Ticket returns what the other members need to Join.
func (h *Hub) Ticket() Ticket { return h.ticket }

// acceptAll calls handle for each connection, and closes the connection when handle returns. The end of ctx closes everything.
func acceptAll(ctx context.Context, listener net.Listener, handle func(net.Conn)) {
	defer context.AfterFunc(ctx, func() { listener.Close() })()
	for {
		conn, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			time.Sleep(acceptPause)
			continue
		}
		go func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			handle(conn)
		}()
	}
}

// serveMember authenticates a member, and keeps its connection until that ends. The member is the SSH server, because
// it runs the commands.
func (h *Hub) serveMember(conn net.Conn) {
	number := 0
	client, err := connect(conn, &ssh.ClientConfig{
		Auth: []ssh.AuthMethod{ssh.PublicKeys(h.ticket.key(0))},
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			number = h.memberByKey[string(key.Marshal())]
			if number == 0 {
				return errors.New("not a member of this attempt")
			}
			return nil
		},
	})
	if err == nil && h.join(number, client) {
		_ = client.Wait()
	}
}

func (h *Hub) join(number int, client *ssh.Client) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	m := &h.members[number]
	if m.client != nil {
		return false
	}
	m.client = client
	h.missingMembers--
	if h.missingMembers == 0 {
		h.listener.Close()
	}
	close(m.joined)
	return true
}

// Serve serves the remote shell program on the lane's socket until ctx ends. local runs commands for member 0 itself.
func (h *Hub) Serve(ctx context.Context, socket net.Listener, local Runner) {
	limit := len(h.hosts) + extraSessions
	s := server{config: &ssh.ServerConfig{NoClientAuth: true}, sessions: make(chan struct{}, limit)} // the socket's permissions authenticate
	s.config.AddHostKey(h.ticket.key(-1))
	s.runner = func(host string) Runner {
		return func(ctx context.Context, command string, stdio Stdio) (int, error) {
			switch number := h.memberOf(host); number {
			case -1:
				return 0, fmt.Errorf("%q is not a member of this gang; use the hosts in $GANGD_HOSTFILE", host)
			case 0:
				return local(ctx, command, stdio)
			default:
				return h.runOnMember(ctx, number, command, stdio)
			}
		}
	}
	acceptAll(ctx, netutil.LimitListener(socket, limit), func(conn net.Conn) {
		if serve, err := s.handshake(conn); err == nil {
			serve()
		}
	})
}

// memberOf returns the member number of a host, or -1. Open MPI strips the domain from names.
func (h *Hub) memberOf(host string) int {
	if number := slices.Index(h.hosts, host); number >= 0 {
		return number
	}
	return slices.IndexFunc(h.hosts, func(full string) bool { return net.ParseIP(full) == nil && strings.HasPrefix(full, host+".") })
}

func (h *Hub) runOnMember(ctx context.Context, number int, command string, stdio Stdio) (int, error) {
	m := &h.members[number]
	select {
	case <-m.joined:
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-time.After(h.joinTimeout):
		return 0, fmt.Errorf("member %d has not connected within %v (the template's ready_timeout); an operator must check that its node has "+
			"the current driver, and reaches TCP port %d of member 0", number, h.joinTimeout, h.ticket.port())
	}
	code, err := runOn(ctx, m.client, command, stdio)
	if err != nil {
		err = fmt.Errorf("member %d: %w", number, err)
	}
	return code, err
}
