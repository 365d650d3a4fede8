package tunnel

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// server is a Target on loopback.
type server struct {
	net.Listener
	refusal atomic.Pointer[error]
}

func (s *server) Check() error {
	if refusal := s.refusal.Load(); refusal != nil {
		return *refusal
	}
	return nil
}

func (s *server) Dial(ctx context.Context) (net.Conn, error) {
	if err := s.Check(); err != nil {
		return nil, err
	}
	return new(net.Dialer).DialContext(ctx, "tcp", s.Addr().String())
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newServer(t *testing.T) *server {
	s := &server{Listener: must(net.Listen("tcp", "127.0.0.1:0"))}
	t.Cleanup(func() { s.Close() })
	return s
}

// openTo returns a tunnel to s, and a function that stops the keeper's side and waits for it.
func openTo(t *testing.T, s *server) (*Client, func()) {
	near, far := net.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	serving.Go(func() { _ = Serve(ctx, far, s) })
	stop := func() {
		cancel()
		serving.Wait()
	}
	t.Cleanup(stop)
	return must(Open(near)), stop
}

// connect returns both ends of a connection through the tunnel.
func connect(t *testing.T, c *Client, s *server) (user, program net.Conn) {
	user = must(c.Dial(t.Context()))
	program = must(s.Accept())
	t.Cleanup(func() {
		user.Close()
		program.Close()
	})
	return user, program
}

func sendAndHalfClose(conn net.Conn, data []byte) {
	_, _ = conn.Write(data) // the reader notices a failure
	_ = conn.(interface{ CloseWrite() error }).CloseWrite()
}

func TestTunnel_EitherSideCanHalfCloseFirst(t *testing.T) {
	s := newServer(t)
	c, _ := openTo(t, s)
	data := bytes.Repeat([]byte("\x00\xff\n0123456789"), 200_000) // exceeds every window
	for _, programFirst := range []bool{false, true} {
		first, second := connect(t, c, s)
		if programFirst {
			first, second = second, first
		}
		go sendAndHalfClose(first, data)
		request := must(io.ReadAll(second))
		go sendAndHalfClose(second, request)
		if answer := must(io.ReadAll(first)); !bytes.Equal(answer, data) {
			t.Errorf("program first: %v: got %d of %d bytes", programFirst, len(answer), len(data))
		}
	}
}

func TestTunnel_SurvivesARefusal(t *testing.T) {
	s := newServer(t)
	s.refusal.Store(new(errors.New("nothing\nlistens")))
	c, _ := openTo(t, s)
	_, err := c.Dial(t.Context())
	if c.Refusal != "nothing; listens" || !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), c.Refusal) {
		t.Errorf("Refusal = %q, Dial = %v; want the target's refusal in both", c.Refusal, err)
	}
	s.refusal.Store(nil)
	connect(t, c, s)
}

func TestTunnel_AbandonedDownloadBlocksNothing(t *testing.T) {
	s := newServer(t)
	c, _ := openTo(t, s)
	abandoned, download := connect(t, c, s)
	var downloading sync.WaitGroup
	downloading.Go(func() {
		for chunk := make([]byte, 1<<20); ; {
			if _, err := download.Write(chunk); err != nil {
				return
			}
		}
	})
	must(abandoned.Read(make([]byte, 1)))

	user, program := connect(t, c, s)
	go sendAndHalfClose(program, []byte("page"))
	if got := must(io.ReadAll(user)); string(got) != "page" {
		t.Errorf("beside an unread download, got %q", got)
	}
	abandoned.Close()
	downloading.Wait() // the program's write fails
}

func TestTunnel_LimitsConnections(t *testing.T) {
	s := newServer(t)
	c, _ := openTo(t, s)
	for range MaxConnections {
		connect(t, c, s)
	}
	if _, err := c.Dial(t.Context()); !errors.Is(err, ErrRefused) {
		t.Errorf("Dial above the limit = %v, want ErrRefused", err)
	}
}

func TestTunnel_EndResetsItsConnections(t *testing.T) {
	s := newServer(t)
	c, stop := openTo(t, s)
	user, program := connect(t, c, s)
	stop()
	<-c.Done()
	for name, conn := range map[string]net.Conn{"user": user, "program": program} {
		if _, err := io.ReadAll(conn); err == nil {
			t.Errorf("the %s saw a regular end of the data", name)
		}
	}
}
