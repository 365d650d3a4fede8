package runner

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

const (
	// HelloTimeout is how long a connected runner may take to send its hello.
	HelloTimeout = 10 * time.Second

	// MaxSocketPath is the longest Unix socket path that Linux accepts (the size of sun_path, minus its NUL).
	MaxSocketPath = 107
)

// Listener is the keeper's end of one rank's socket, before its runner has connected.
type Listener struct {
	socket *net.UnixListener
}

// Listen creates a rank's socket, accessible only to its owner (mode 0600). It replaces a stale socket file left by a
// dead keeper, but fails if another process is listening on it. Close removes the file.
func Listen(path string) (*Listener, error) {
	if len(path) > MaxSocketPath {
		return nil, fmt.Errorf("listen for a runner: the socket path has %d bytes, but Linux allows %d: choose a shorter directory than %s", len(path), MaxSocketPath, path)
	}
	if err := removeStale(path); err != nil {
		return nil, fmt.Errorf("listen for a runner on %s: %w", path, err)
	}
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("listen for a runner: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		socket.Close()
		return nil, fmt.Errorf("listen for a runner: %w", err)
	}
	return &Listener{socket: socket}, nil
}

func removeStale(path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if info.Mode()&os.ModeSocket == 0 {
		return errors.New("the path exists and is not a socket: remove it")
	}
	if nc, err := net.DialTimeout("unix", path, time.Second); err == nil {
		nc.Close()
		return errors.New("the socket is in use by another process")
	}
	return os.Remove(path)
}

// Accept waits for the runner to connect and send its hello. It fails if ctx ends, or if the hello does not arrive
// within HelloTimeout. The error wraps ErrProtocol if the first message is not a hello of this protocol version.
func (l *Listener) Accept(ctx context.Context) (*Conn, Hello, error) {
	stop := context.AfterFunc(ctx, func() { l.socket.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	nc, err := l.socket.Accept()
	if err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return nil, Hello{}, fmt.Errorf("wait for the runner to connect to %s: %w", l.socket.Addr(), err)
	}
	conn := NewConn(nc, ToKeeper)
	interrupt := context.AfterFunc(ctx, func() { nc.Close() })
	defer interrupt()
	hello, err := receiveHello(conn)
	if err != nil {
		conn.Close()
		return nil, Hello{}, fmt.Errorf("wait for the runner's hello on %s: %w", l.socket.Addr(), err)
	}
	return conn, hello, nil
}

// Close stops listening and removes the socket file. Accepted connections stay open.
func (l *Listener) Close() error { return l.socket.Close() }

func receiveHello(c *Conn) (Hello, error) {
	if err := c.SetReceiveDeadline(time.Now().Add(HelloTimeout)); err != nil {
		return Hello{}, err
	}
	m, err := c.Receive()
	if err != nil {
		return Hello{}, err
	}
	hello, ok := m.(Hello)
	if !ok {
		return Hello{}, fmt.Errorf("%w: the first message is %q, want %q", ErrProtocol, m.Type(), Hello{}.Type())
	}
	if hello.Protocol != Protocol {
		return Hello{}, fmt.Errorf("%w: the runner uses version %d, this keeper %d", ErrProtocol, hello.Protocol, Protocol)
	}
	return hello, c.SetReceiveDeadline(time.Time{})
}
