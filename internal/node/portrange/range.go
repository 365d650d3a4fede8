// Package portrange chooses the TCP ports at which a node's processes listen for other nodes, within
// the range that its firewall admits.
package portrange

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"syscall"
)

const (
	// lowestPort is the lowest port that a rank can bind without privileges.
	lowestPort = 1024
	// defaultProbePort is in Linux's default ephemeral range, like the ports of ranks, so that the
	// same firewall rules apply. It is even, because listeners on port 0 get odd ones first.
	defaultProbePort = 60998
	// kernelTries limits the attempts to get an unreserved ephemeral port from the kernel.
	kernelTries = 64
)

// ErrExhausted is wrapped if no port is free.
var ErrExhausted = errors.New("no free port")

// Range is the driver plugin's port_range. It includes both ends, and Last is set aside for network probes. The zero
// value leaves the choice to the kernel.
type Range struct {
	First uint16 `json:"first"`
	Last  uint16 `json:"last"`
}

// Parse reads "FIRST-LAST". The empty string is the zero Range.
func Parse(text string) (Range, error) {
	if text == "" {
		return Range{}, nil
	}
	from, to, _ := strings.Cut(text, "-")
	first, errFirst := strconv.ParseUint(from, 10, 16)
	last, errLast := strconv.ParseUint(to, 10, 16)
	if errFirst != nil || errLast != nil || first < lowestPort || last <= first {
		return Range{}, fmt.Errorf(`port_range: %q is not a range of at least two ports from %d to 65535, such as "61000-61099"`, text, lowestPort)
	}
	return Range{uint16(first), uint16(last)}, nil
}

// IsZero reports whether the kernel chooses the ports.
func (r Range) IsZero() bool { return r == Range{} }

// Contains reports whether port is in the range. The zero Range contains no ports.
func (r Range) Contains(port int) bool {
	return !r.IsZero() && int(r.First) <= port && port <= int(r.Last)
}

// ProbePort returns the port at which other nodes probe this one. Nothing listens there, so a probe disturbs no rank.
func (r Range) ProbePort() int {
	if r.IsZero() {
		return defaultProbePort
	}
	return int(r.Last)
}

// Listen listens on host at a port that is neither in use nor reserved.
func (r Range) Listen(ctx context.Context, config net.ListenConfig, host string) (net.Listener, error) {
	l, reservation, err := r.reserveAndListen(ctx, config, host)
	if err == nil {
		reservation.Close() // the listener now holds the port
	}
	return l, err
}

// Reservation prevents Listen and Reserve, in every process on the host, from choosing a port. It lasts until it is
// closed or its process exits. Other programs can still take the port.
type Reservation struct {
	Port int
	io.Closer
}

// Reserve finds a port that is free on all addresses, for another process to listen on.
func (r Range) Reserve(ctx context.Context) (*Reservation, error) {
	l, reservation, err := r.reserveAndListen(ctx, net.ListenConfig{}, "")
	if err == nil {
		l.Close()
	}
	return reservation, err
}

// reserveAndListen finds a free port, and returns both a listener on it and its reservation.
func (r Range) reserveAndListen(ctx context.Context, config net.ListenConfig, host string) (net.Listener, *Reservation, error) {
	listen := func(port int) (net.Listener, error) {
		return config.Listen(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	}
	if r.IsZero() {
		return reserveEphemeral(listen)
	}
	// A random start makes it unlikely that the ranks of an earlier attempt still dial the port.
	count := int(r.Last - r.First)
	for i, start := 0, rand.IntN(count); i < count; i++ {
		// Reserve before listening, because even a brief listener would break a rank for which the port is reserved.
		reservation, err := reserve(int(r.First) + (start+i)%count)
		if err == nil {
			var l net.Listener
			l, err = listen(reservation.Port)
			if err == nil {
				return l, reservation, nil
			}
			reservation.Close()
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			return nil, nil, err
		}
	}
	return nil, nil, fmt.Errorf("%w in port_range %d-%d: widen it in this node's gangd-driver plugin block", ErrExhausted, r.First, r.Last)
}

// reserveEphemeral listens on a port that the kernel chooses, and reserves it. It tries again if the port is already reserved.
func reserveEphemeral(listen func(port int) (net.Listener, error)) (net.Listener, *Reservation, error) {
	for range kernelTries {
		l, err := listen(0)
		if err == nil {
			var reservation *Reservation
			reservation, err = reserve(l.Addr().(*net.TCPAddr).Port)
			if err == nil {
				return l, reservation, nil
			}
			l.Close()
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			return nil, nil, err
		}
	}
	return nil, nil, fmt.Errorf("%w in net.ipv4.ip_local_port_range: widen it, or set port_range in this node's gangd-driver plugin block", ErrExhausted)
}

// reserve binds an abstract Unix socket. Like a port, its name belongs to the network namespace,
// and the kernel frees it when a keeper crashes.
func reserve(port int) (*Reservation, error) {
	socket, err := net.ListenPacket("unixgram", fmt.Sprint("@gangd/port/", port))
	if err != nil {
		return nil, fmt.Errorf("reserve port %d: %w", port, err)
	}
	return &Reservation{port, socket}, nil
}
