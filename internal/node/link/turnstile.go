package link

import (
	"net"
	"runtime"
)

const (
	// turnstileWidth is how many connections may be in the Go scheduler's run queue with data to process. A busy
	// goroutine runs for 10 ms at a time, so the link still reads thousands of messages a second beside a few of those.
	// A width of 32 shortens submissions under overload, but delays heartbeats until healthy nodes are suspect. With 8,
	// handshakes time out and lanes are lost.
	turnstileWidth = 128
	// acceptBatch is how many connections are accepted before the existing ones get their turn.
	acceptBatch = 32
)

// turnstile keeps a burst of messages from filling the run queue. Go has no priorities, so every step of a submission
// would otherwise wait behind thousands of heartbeats. That takes longest during a garbage collection, in which each
// goroutine that allocates must first help to scan the heap. Goroutines pass in the order of their arrival.
type turnstile chan struct{}

func newTurnstile() turnstile { return make(turnstile, turnstileWidth) }

// pass waits for a place in the run queue, and then for the goroutines that are ahead in that queue.
func (t turnstile) pass() {
	t <- struct{}{}
	runtime.Gosched()
	<-t
}

// turnstileConn is a connection whose data passes a turnstile.
type turnstileConn struct {
	net.Conn
	turnstile turnstile
}

// Read implements net.Conn.
func (c turnstileConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.turnstile.pass()
	return n, err
}

// yieldingListener leaves a burst of connections in the kernel's queue while the agent is busy.
// Thousands of concurrent handshakes would delay everything else, including the leader's heartbeats.
// Its connections pass the turnstile.
type yieldingListener struct {
	net.Listener
	accepted  int
	turnstile turnstile
}

// Accept implements net.Listener. It is not safe for concurrent use.
func (l *yieldingListener) Accept() (net.Conn, error) {
	l.accepted++
	if l.accepted%acceptBatch == 0 {
		l.turnstile.pass()
	}
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return turnstileConn{conn, l.turnstile}, nil
}
