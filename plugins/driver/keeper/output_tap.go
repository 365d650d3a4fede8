package keeper

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/keeper/mask"
)

// errBoundary is returned by tap.Read between the output of two runs. Reading may continue.
var errBoundary = errors.New("boundary between runs")

// tap reads a rank's pipe and copies each byte to the log of the run during which it was written,
// however late it is read. This keeps the logs of gangs that share a lane apart.
// It masks secrets first, so no log or report gets them from a rank's output.
type tap struct {
	pipe syscall.RawConn
	// readPeriod is the number of the period whose bytes Read last returned. Only the reading goroutine uses it.
	readPeriod int

	mu sync.Mutex
	// periods holds the past periods that have bytes left in the pipe, then the current one.
	periods []period
	closed  bool
	masker  *mask.Stream
	// masked holds masked output of readPeriod. It is already in the log, but Read has not returned it yet.
	masked bytes.Buffer
}

// period is the interval between two calls of redirect, which is typically one run. All of its output goes to one destination.
type period struct {
	number      int
	destination io.WriteCloser
	unreadBytes int
}

// discardLog is the destination of output that belongs to no gang.
type discardLog struct{}

func (discardLog) Write(p []byte) (int, error) { return len(p), nil }
func (discardLog) Close() error                { return nil }

func newTap(pipe syscall.RawConn, secrets *mask.Secrets, to io.WriteCloser) *tap {
	return &tap{pipe: pipe, masker: secrets.NewStream(), periods: []period{{destination: to}}}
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
		unread -= p.unreadBytes
	}
	last := len(t.periods) - 1
	next := period{number: t.periods[last].number + 1, destination: to}
	t.periods[last].unreadBytes = unread
	if unread <= 0 {
		if last == 0 { // otherwise the masker holds the bytes of an earlier period
			t.flush()
		}
		t.periods[last].destination.Close()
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
	var err error
	for t.masked.Len() == 0 && err == nil { // the masker may withhold all that was read
		err = t.fill(fd, p)
	}
	if t.masked.Len() == 0 {
		return 0, err
	}
	return t.masked.Read(p) // the next call finds the end of the pipe again
}

// fill reads once from the pipe, using buffer as scratch space.
func (t *tap) fill(fd int, buffer []byte) error {
	oldest := &t.periods[0]
	if t.readPeriod != oldest.number {
		t.readPeriod = oldest.number
		return errBoundary
	}
	past := len(t.periods) > 1
	if past {
		buffer = buffer[:min(len(buffer), oldest.unreadBytes)]
	}
	n, err := unix.Read(fd, buffer) // the pipe is nonblocking
	if err != nil {
		return err
	}
	if n == 0 {
		t.flush()
		return io.EOF
	}
	t.masked.Grow(n)
	t.deliver(t.masker.Append(t.masked.AvailableBuffer(), buffer[:n]))
	if !past {
		return nil
	}
	oldest.unreadBytes -= n
	if oldest.unreadBytes == 0 {
		t.flush()
		oldest.destination.Close()
		t.periods = t.periods[1:]
	}
	return nil
}

// flush is called at the end of the oldest period. It delivers the bytes that the masker withheld because they looked
// like the start of a secret.
func (t *tap) flush() { t.deliver(t.masker.Flush(nil)) }

// deliver passes masked output to the log of the oldest period, and to the reader.
func (t *tap) deliver(output []byte) {
	if len(output) > 0 {
		_, _ = t.periods[0].destination.Write(output) // a log never fails a write
		t.masked.Write(output)
	}
}

// close closes all destinations. The reader calls it before it closes the pipe.
func (t *tap) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.periods {
		p.destination.Close()
	}
	t.closed = true
}
