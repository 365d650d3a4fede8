// Package connlimit limits concurrent connections and requests per client.
package connlimit

import (
	"net"
	"sync"

	"golang.org/x/net/netutil"
)

// Tally counts what each of many holds at one time, up to a limit. It is safe for use by
// many goroutines.
type Tally struct {
	limit int

	mu   sync.Mutex
	held map[string]int
}

// New makes a tally in which each may hold limit.
func New(limit int) *Tally { return &Tally{limit: limit, held: make(map[string]int)} }

// Take reports false where one holds as much as may be.
func (t *Tally) Take(who string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.held[who] >= t.limit {
		return false
	}
	t.held[who]++
	return true
}

// Give takes back what Take has given.
func (t *Tally) Give(who string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.held[who]--
	if t.held[who] == 0 {
		delete(t.held, who)
	}
}

// Listen bounds the connections of a listener: all of them, beyond which others wait in the
// kernel's queue, and those of each address, beyond which they are closed.
func Listen(l net.Listener, all, each int) net.Listener {
	return fairListener{netutil.LimitListener(l, all), New(each)}
}

type fairListener struct {
	net.Listener
	open *Tally
}

// Accept implements net.Listener.
func (l fairListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		from := host(conn.RemoteAddr())
		if l.open.Take(from) {
			return &countedConn{Conn: conn, closed: func() { l.open.Give(from) }}, nil
		}
		conn.Close()
	}
}

// host is the address of a client without its port.
func host(address net.Addr) string {
	name, _, err := net.SplitHostPort(address.String())
	if err != nil {
		return address.String()
	}
	return name
}

type countedConn struct {
	net.Conn
	once   sync.Once
	closed func()
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	err := c.Conn.Close()
	c.once.Do(c.closed)
	return err
}
