package handle

import (
	"context"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/retry"
)

const (
	// stallTimeout is how long Nomad's log collector may take to read what was written.
	stallTimeout = 10 * time.Second
	outputPoll   = 10 * time.Millisecond
)

// output is one of a task's log FIFOs. Nomad's collector stops permanently when the last writer closes the FIFO, as
// happens when the plugin crashes. Output is then dropped, so that the job still ends with its gang.
type output struct {
	path    string
	file    *os.File
	stalled bool
}

func newOutput(path string) *output { return &output{path: path} }

// open opens the FIFO if necessary, and reports whether it is open.
func (o *output) open() bool {
	if o.file != nil {
		return true
	}
	file, err := os.OpenFile(o.path, os.O_WRONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return false
	}
	// Another task of the allocation may have replaced the FIFO, to make the driver write to a file as root.
	if info, err := file.Stat(); err != nil || info.Mode().Type() != os.ModeNamedPipe {
		file.Close()
		return false
	}
	o.file = file
	return true
}

// isDrained reports whether the collector has read everything.
func (o *output) isDrained() (empty bool) {
	if raw, err := o.file.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			unread, err := unix.IoctlGetInt(int(fd), unix.TIOCINQ)
			empty = err == nil && unread == 0
		})
	}
	return empty
}

// write returns once the collector has read the text, or has stalled.
func (o *output) write(ctx context.Context, text []byte) {
	o.stalled = o.stalled && !(o.open() && o.isDrained())
	if o.stalled || o.path == "" || o.path == os.DevNull || len(text) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	for {
		if len(text) > 0 && o.open() {
			_ = o.file.SetWriteDeadline(time.Now().Add(time.Second))
			n, err := o.file.Write(text)
			text = text[n:]
			if err != nil && !os.IsTimeout(err) { // a restarted collector may have a new FIFO
				o.close()
			}
		}
		if len(text) == 0 && o.file != nil && o.isDrained() {
			return
		}
		if retry.Sleep(ctx, outputPoll) != nil {
			o.stalled = true
			return
		}
	}
}

// close closes the FIFO. It first opens an unused FIFO, because Nomad blocks for seconds on a FIFO that never had a writer.
func (o *output) close() {
	if o.open() {
		o.file.Close()
		o.file = nil
	}
}
