package devcluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/user"
	"strconv"
	"time"
)

// credentialsTimeout is how long a command waits for a cluster that is still starting.
const credentialsTimeout = time.Minute

const (
	acceptRetryDelay = 100 * time.Millisecond
	maxReplyBytes    = 4096
)

// ErrNoCluster means that no `gangd dev` runs on the ports.
var ErrNoCluster = errors.New("no development cluster is running")

// ownerUID returns the user who started this process, or who called sudo to start it.
func ownerUID() int {
	caller, err := strconv.Atoi(os.Getenv("SUDO_UID"))
	if err != nil || os.Geteuid() != 0 {
		return os.Geteuid()
	}
	return caller
}

func userName(uid int) string {
	found, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return fmt.Sprint("UID ", uid)
	}
	return found.Username
}

// ownerSocket serves a cluster's credentials to its owner and to root, as identified by the kernel.
//
// It is an abstract Unix socket. Like the cluster's ports, it belongs to one network namespace and disappears with
// the cluster. A token file would outlive a crash, and clients would then send its token to the next process that
// listens on the port. Under sudo, root may also be unable to access the owner's home directory.
type ownerSocket struct {
	listener *net.UnixListener
	owner    int
}

// ownerReply is the only message that the socket sends. Credentials is nil for other users.
type ownerReply struct {
	OwnerUID    int
	Credentials *Credentials
}

func (p Ports) ownerSocketAddress() *net.UnixAddr {
	return &net.UnixAddr{Net: "unix", Name: fmt.Sprint("@gangd-dev-", p.Base)}
}

// listenForOwner opens the socket. Connections wait until serve is called.
func listenForOwner(p Ports) (*ownerSocket, error) {
	listener, err := net.ListenUnix("unix", p.ownerSocketAddress())
	if err != nil {
		return nil, p.inUseError(err)
	}
	return &ownerSocket{listener: listener, owner: ownerUID()}, nil
}

// serve accepts connections in the background, until close is called.
func (s *ownerSocket) serve(credentials Credentials) {
	go func() {
		for {
			conn, err := s.listener.AcceptUnix()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil {
				time.Sleep(acceptRetryDelay)
				continue
			}
			s.respond(conn, credentials)
		}
	}()
}

// respond sends the reply. It cannot block, because the reply fits in the buffer of a new connection.
func (s *ownerSocket) respond(conn *net.UnixConn, credentials Credentials) {
	defer conn.Close()
	reply := ownerReply{OwnerUID: s.owner}
	uid, err := peerUID(conn)
	if err == nil && (uid == s.owner || uid == 0) {
		reply.Credentials = &credentials
	}
	_ = json.NewEncoder(conn).Encode(reply) // the caller may have disconnected
}

func (s *ownerSocket) close() { s.listener.Close() }

// FindCredentials requests the credentials of the cluster on the given ports. It returns ErrNoCluster if there is
// none, and an error that names the owner if the cluster belongs to another user.
func FindCredentials(ctx context.Context, p Ports) (Credentials, error) {
	conn, err := net.DialUnix("unix", nil, p.ownerSocketAddress())
	if err != nil {
		return Credentials{}, fmt.Errorf("%w: %w", ErrNoCluster, err)
	}
	defer conn.Close()
	// Any user can listen on the socket, so only root waits for a reply from another user.
	listenerUID, err := peerUID(conn)
	if err != nil {
		return Credentials{}, err
	}
	if self := os.Geteuid(); listenerUID != self && listenerUID != 0 && self != 0 {
		return Credentials{}, foreignClusterError(p, listenerUID)
	}
	ctx, cancel := context.WithTimeout(ctx, credentialsTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	var reply ownerReply
	if err := json.NewDecoder(io.LimitReader(conn, maxReplyBytes)).Decode(&reply); err != nil {
		return Credentials{}, fmt.Errorf("the development cluster at %s did not answer: check the terminal in which gangd dev runs", p.GangdURL())
	}
	if reply.Credentials == nil || !reply.Credentials.valid() {
		return Credentials{}, foreignClusterError(p, reply.OwnerUID)
	}
	reply.Credentials.Ports = p
	return *reply.Credentials, nil
}

func foreignClusterError(p Ports, owner int) error {
	return fmt.Errorf("the development cluster at %s belongs to %s: ask that user for a GANGD_TOKEN, or start your own with gangd dev -base-port %d",
		p.GangdURL(), userName(owner), p.nextBase())
}
