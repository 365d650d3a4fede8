package laneport

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/socktable"
)

// connectTimeout applies to a listener whose backlog is full.
const connectTimeout = 30 * time.Second

// connect is like net.Dial, but creates the socket in another network namespace, and connects only to this host's addresses.
func connect(ctx context.Context, socket SocketFunc, to netip.AddrPort) (net.Conn, error) {
	fd, err := socket(socktable.Family(to.Addr()), unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	file := os.NewFile(uintptr(fd), "tcp")
	defer file.Close()
	// With IP_FREEBIND, a process can listen on another host's address. Binding to it fails here.
	if err := unix.Bind(fd, sockaddr(to.Addr(), 0)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = file.SetWriteDeadline(time.Now()) })()
	raw, err := file.SyscallConn()
	if err != nil {
		return nil, err
	}
	var outcome error
	err = raw.Write(func(fd uintptr) (done bool) {
		outcome = unix.Connect(int(fd), sockaddr(to.Addr(), to.Port())) // a repeated call returns the outcome of the first
		return !errors.Is(outcome, unix.EINPROGRESS) && !errors.Is(outcome, unix.EALREADY)
	})
	if err := cmp.Or(err, outcome); err != nil {
		return nil, err
	}
	return net.FileConn(file)
}

func sockaddr(address netip.Addr, port uint16) unix.Sockaddr {
	if address.Is4() {
		return &unix.SockaddrInet4{Addr: address.As4(), Port: int(port)}
	}
	return &unix.SockaddrInet6{Addr: address.As16(), Port: int(port)}
}
