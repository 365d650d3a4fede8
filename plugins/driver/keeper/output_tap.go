package keeper

import (
	"errors"
	"io"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// errBoundary is returned by tap.Read between the output of two runs. Reading may continue.
var errBoundary = errors.New("boundary between runs")

// tap reads a rank's pipe and copies each byte to the log of the run during which it was written,
// however late it is read. This keeps the logs of gangs that share a lane apart.
type tap struct {
	pipe syscall.RawConn
	// reading is the period of the bytes that Read last returned. Only the reader uses it.
	reading int

	mu sync.Mutex
	// periods holds the past periods that have bytes left in the pipe, then the current one.
	periods []period
	closed  bool
}

// period is the time between two calls of redirect.
type period struct {
	number int
	to     io.WriteCloser
	unread int
}

// unlogged receives output that belongs to no gang.
type unlogged struct{}

func (unlogged) Write(p []byte) (int, error) { return len(p), nil }
func (unlogged) Close() error                { return nil }

func newTap(pipe syscall.RawConn, to io.WriteCloser) *tap {
	return &tap{pipe: pipe, periods: []period{{to: to}}}
}

// redirect sends what the rank writes from now on to a new destination. The previous one is closed
// once it has received what is still in the pipe.
func (t *tap) redirect(to io.WriteCloser) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		to.Close()
		return
	}
	var unread int
	_ = t.pipe.Control(func(fd uintptr) { unread, _ = unix.IoctlGetInt(int(fd), unix.TIOCINQ) }) // cannot fail on an open pipe
	for _, p := range t.periods {
		unread -= p.unread
	}
	last := len(t.periods) - 1
	next := period{number: t.periods[last].number + 1, to: to}
	if t.periods[last].unread = unread; unread <= 0 {
		t.periods[last].to.Close()
		t.periods = t.periods[:last]
	}
	t.periods = append(t.periods, next)
}

// current returns the number of the current period.
func (t *tap) current() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.periods[len(t.periods)-1].number
}

// Read implements io.Reader.
func (t *tap) Read(p []byte) (n int, err error) {
	waitErr := t.pipe.Read(func(fd uintptr) bool {
		n, err = t.readNow(int(fd), p)
		return !errors.Is(err, unix.EAGAIN)
	})
	if waitErr != nil {
		return 0, waitErr
	}
	return n, err
}

func (t *tap) readNow(fd int, p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	oldest, past := &t.periods[0], len(t.periods) > 1
	if t.reading != oldest.number {
		t.reading = oldest.number
		return 0, errBoundary
	}
	if past {
		p = p[:min(len(p), oldest.unread)]
	}
	n, err := unix.Read(fd, p) // the pipe is nonblocking
	if err != nil {
		return 0, err
	}
	if n == 0 {
		return 0, io.EOF
	}
	_, _ = oldest.to.Write(p[:n]) // a log never fails a write
	if past {
		if oldest.unread -= n; oldest.unread == 0 {
			oldest.to.Close()
			t.periods = t.periods[1:]
		}
	}
	return n, nil
}

// close closes all destinations. The reader calls it before it closes the pipe.
func (t *tap) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.periods {
		p.to.Close()
	}
	t.closed = true
}
