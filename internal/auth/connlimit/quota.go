// Package connlimit limits concurrent connections and requests per client.
package connlimit

import (
	"net"
	"sync"

	"golang.org/x/net/netutil"
)

// Counter counts the slots that each client holds, and enforces a per-client limit. It is safe for concurrent use.
type Counter struct {
	limit int

	mu   sync.Mutex
	held map[string]int
}

// New returns a Counter that allows each client up to limit slots.
func New(limit int) *Counter { return &Counter{limit: limit, held: make(map[string]int)} }

// Acquire takes a slot for the client. It returns false if the client is at its limit.
func (c *Counter) Acquire(client string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.held[client] >= c.limit {
		return false
	}
	c.held[client]++
	return true
}

// Release frees a slot taken by Acquire.
func (c *Counter) Release(client string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held[client]--
	if c.held[client] == 0 {
		delete(c.held, client)
	}
}

// Listen limits a listener's open connections. Connections beyond the total limit wait in the kernel's accept queue.
// Connections beyond the perHost limit of their remote address are closed.
func Listen(l net.Listener, total, perHost int) net.Listener {
	return perHostListener{netutil.LimitListener(l, total), New(perHost)}
}

type perHostListener struct {
	net.Listener
	open *Counter
}

// Accept implements net.Listener.
func (l perHostListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		from := host(conn.RemoteAddr())
		if l.open.Acquire(from) {
			return &countedConn{Conn: conn, release: func() { l.open.Release(from) }}, nil
		}
		conn.Close()
	}
}

// host returns a client's address without the port.
func host(address net.Addr) string {
	name, _, err := net.SplitHostPort(address.String())
	if err != nil {
		return address.String()
	}
	return name
}

type countedConn struct {
	net.Conn
	once    sync.Once
	release func()
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	err := c.Conn.Close()
	c.once.Do(c.release)
	return err
}
