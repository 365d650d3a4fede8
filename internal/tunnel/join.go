package tunnel

import (
	"context"
	"io"
	"net"
	"sync"

	"github.com/libp2p/go-yamux/v5"
)

// stream is one connection in a tunnel.
type stream struct{ *yamux.Stream }

// Close works as on a TCP socket: the peer reads all that was written, and the peer's writes fail. After yamux's own
// Close, those writes would block.
func (s stream) Close() error {
	err := s.CloseWrite()
	_ = s.Reset()
	return err
}

// Join copies between two connections until both directions have ended, and closes them. It passes on a
// half-close. After an error, or when ctx ends, it resets both, so that cut-off data does not look complete.
// Both must have a CloseWrite method.
func Join(ctx context.Context, a, b net.Conn) {
	defer a.Close()
	defer b.Close()
	abortBoth := func() {
		abort(a)
		abort(b)
	}
	defer context.AfterFunc(ctx, abortBoth)()
	forward := func(to, from net.Conn) {
		if _, err := io.Copy(to, from); err != nil {
			abortBoth()
			return
		}
		// If this fails, the other direction still delivers its remaining data, and then ends too.
		_ = to.(interface{ CloseWrite() error }).CloseWrite()
	}
	var copying sync.WaitGroup
	copying.Go(func() { forward(a, b) })
	forward(b, a)
	copying.Wait()
}

func abort(conn net.Conn) {
	switch conn := conn.(type) {
	case stream:
		_ = conn.Reset()
	case *net.TCPConn:
		_ = conn.SetLinger(0)
	}
	conn.Close()
}
