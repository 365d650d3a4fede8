package keeper

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// maxForwardBytes limits the output that is queued for Nomad's log collector.
	maxForwardBytes = 1 << 20
	// stalledAfter is how long a full queue waits for the collector to read before the collector counts as stalled.
	stalledAfter = 100 * time.Millisecond
	reopenFirst  = 20 * time.Millisecond
	reopenLimit  = time.Second
)

// forwarder writes lines to a FIFO of Nomad's log collector. The FIFO breaks when the Nomad agent dies, and has a
// reader again when the agent is back. While the collector reads, a burst of output waits for it. Once the collector
// has stalled, lines that do not fit in the queue are dropped and counted.
type forwarder struct {
	path string

	mu           sync.Mutex
	queue        [][]byte
	queuedBytes  int
	droppedLines int
	stalled      bool
	changed      chan struct{}
	taken        chan struct{}
	// drained is closed once all lines are written. It is nil while there are none.
	drained chan struct{}
}

func newForwarder(path string) *forwarder {
	return &forwarder{path: path, changed: make(chan struct{}, 1), taken: make(chan struct{}, 1)}
}

// put queues whole lines.
func (f *forwarder) put(lines []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.queuedBytes+len(lines) > maxForwardBytes {
		if f.stalled {
			f.droppedLines += bytes.Count(lines, []byte("\n"))
			return
		}
		f.awaitTake()
	}
	f.reportDropped()
	f.enqueue(lines)
	mailbox.Notify(f.changed)
}

// awaitTake waits until lines are taken from the queue, or the collector has stalled. The caller holds mu, which is
// released during the wait.
func (f *forwarder) awaitTake() {
	f.mu.Unlock()
	select {
	case <-f.taken:
		f.mu.Lock()
	case <-time.After(stalledAfter):
		f.mu.Lock()
		f.stalled = true
	}
}

// enqueue adds lines. The caller holds mu.
func (f *forwarder) enqueue(lines []byte) {
	if f.drained == nil {
		f.drained = make(chan struct{})
	}
	f.queue = append(f.queue, lines)
	f.queuedBytes += len(lines)
}

// reportDropped adds a notice in place of the dropped lines, if there are any. The caller holds mu.
func (f *forwarder) reportDropped() {
	if f.droppedLines > 0 {
		f.enqueue(fmt.Appendf(nil, "gangd: %d lines were dropped here because the log reader stalled\n", f.droppedLines))
		f.droppedLines = 0
	}
}

// take removes the next lines, or returns nil. The caller has written the previous ones.
func (f *forwarder) take() []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.queue) == 0 {
		f.reportDropped() // there may be no further line to trigger the notice
	}
	if len(f.queue) == 0 {
		if f.drained != nil {
			close(f.drained)
			f.drained = nil
		}
		return nil
	}
	lines := f.queue[0]
	f.queue = f.queue[1:]
	f.queuedBytes -= len(lines)
	f.stalled = false
	mailbox.Notify(f.taken)
	return lines
}

// flush waits until all lines are written, or ctx ends.
func (f *forwarder) flush(ctx context.Context) {
	f.mu.Lock()
	drained := f.drained
	f.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-ctx.Done():
	}
}

// run writes the queued lines until ctx ends, and retries a failed write. It opens the FIFO even if there is no
// output: at the end of the task, the collector waits for seconds on a FIFO that never had a writer, while Nomad
// holds the task's GPUs.
func (f *forwarder) run(ctx context.Context) {
	file := f.open(ctx)
	defer func() { file.Close() }() // (*os.File)(nil).Close only returns an error
	for {
		lines := f.take()
		if lines == nil {
			select {
			case <-f.changed:
				continue
			case <-ctx.Done():
				return
			}
		}
		for {
			if file == nil {
				file = f.open(ctx)
				if file == nil {
					return
				}
			}
			stop := context.AfterFunc(ctx, func() { file.SetWriteDeadline(time.Unix(1, 0)) })
			n, err := file.Write(lines)
			stop()
			if err == nil {
				break
			}
			lines = lines[bytes.LastIndexByte(lines[:n], '\n')+1:]
			file.Close()
			file = nil
		}
	}
}

// open opens the FIFO once it has a reader. It polls, because a blocking open could not be cancelled.
func (f *forwarder) open(ctx context.Context) *os.File {
	for delays := retry.Exponential(reopenFirst, reopenLimit); ; {
		file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
		if err == nil {
			// A rank may have replaced the FIFO, to make the keeper write to a file as root.
			if info, err := file.Stat(); err == nil && info.Mode().Type() == os.ModeNamedPipe {
				return file
			}
			file.Close()
		}
		if retry.Sleep(ctx, delays.NextBackOff()) != nil {
			return nil
		}
	}
}
