package replay

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/store/logfile"
)

// Options configures a Writer.
type Options struct {
	// Path is the current file. When its steps reach MaxBytes, it is rotated to Path.1, Path.1 to Path.2, and so on.
	// Keep is the number of rotated files to retain.
	Path     string
	MaxBytes int64
	Keep     int
	Version  string // the program's version
	Log      hclog.Logger
}

const (
	// maxQueued and maxQueuedBytes limit the steps that wait for the disk. Beyond these limits, steps are dropped
	// until the next file starts, so that recording never delays a decision. A queued Head counts as headBytes,
	// because its size is unknown until it is encoded.
	maxQueued      = 8192
	maxQueuedBytes = 64 << 20
	headBytes      = maxQueuedBytes / 4
	// maxInlineEvents is the largest number of events in a step that is encoded on the caller's goroutine.
	maxInlineEvents = 256
	// closeTimeout limits how long Close waits for the disk.
	closeTimeout = 5 * time.Second
	// errorBackoff is how long recording pauses after a write error.
	errorBackoff = 30 * time.Second
	// flushEvery is the longest that written steps stay in the buffer.
	flushEvery = 200 * time.Millisecond
)

// Writer writes a recording in the background, and never blocks its caller. Only one goroutine may add heads and steps.
type Writer struct {
	options Options
	queue   chan any // *Head, []byte, or *partialStep for a large step
	bytes   atomic.Int64
	done    chan struct{}
	// started is set while steps follow a queued head without a gap.
	started bool
	n       uint64
	// needsFile is set if the file is full, or if the back-off after a write error has ended.
	needsFile atomic.Bool
	// lost counts the dropped steps.
	lost atomic.Uint64
}

// NewWriter returns a writer. It opens no file before the first call to Begin.
func NewWriter(o Options) *Writer {
	w := &Writer{options: o, queue: make(chan any, maxQueued), done: make(chan struct{})}
	go w.run()
	return w
}

// Close writes the queued steps and ends the recording. It gives up after closeTimeout if the disk hangs.
func (w *Writer) Close() {
	close(w.queue)
	select {
	case <-w.done:
	case <-time.After(closeTimeout):
		w.options.Log.Warn("the end of the recording is lost: the disk is not responding", "file", w.options.Path, "waited", closeTimeout)
	}
}

// Lost counts the steps that were not recorded.
func (w *Writer) Lost() uint64 { return w.lost.Load() }

// WantsBeginning reports whether Begin should be called before the next step, because nothing is recorded yet, the
// file is full, or steps were dropped.
func (w *Writer) WantsBeginning() bool {
	return w.needsFile.Load() || !w.started && len(w.queue) < maxQueued/2 && w.bytes.Load() < maxQueuedBytes/2
}

// Begin starts a new file with the configuration and the engine's state before the next step.
func (w *Writer) Begin(rules scheduler.Config, s scheduler.Snapshot) {
	w.needsFile.Store(false)
	w.n = 0
	w.started = w.enqueue(&Head{Format: Format, Revision: Revision, Version: w.options.Version, Rules: rules, Snapshot: s})
}

// Record records a step. The caller must not modify the event afterwards, because a large event is encoded in the
// background. That lets a new leader, which submits the whole queue in one event, act on the decisions without
// waiting.
func (w *Writer) Record(ev scheduler.Event, at time.Time, decisions []scheduler.Decision, refused error) {
	if !w.started {
		w.lost.Add(1)
		return
	}
	w.n++
	item, err := encodeSmall(newStep(w.n, ev, at, decisions, refused))
	switch {
	case err != nil:
		w.options.Log.Error("failed to record an event; dropping events until the next file", "error", err)
	case w.enqueue(item):
		return
	default:
		w.options.Log.Warn("the disk is too slow for the recording; dropping events until the next file", "file", w.options.Path)
	}
	w.started = false
	w.lost.Add(1)
}

// encodeSmall returns a step's line. For a large step it returns a *partialStep, which the writing goroutine completes.
func encodeSmall(s Step) (any, error) {
	if countEvents(s.Event) > maxInlineEvents {
		return s.encodePartial()
	}
	return s.Encode()
}

// countEvents counts the events in ev, expanding Together events.
func countEvents(ev scheduler.Event) int {
	all, isBatch := ev.(scheduler.Together)
	if !isBatch {
		return 1
	}
	n := 0
	for _, item := range all {
		n += countEvents(item)
	}
	return n
}

func (w *Writer) enqueue(item any) bool {
	if w.bytes.Load()+sizeOf(item) > maxQueuedBytes {
		return false
	}
	select {
	case w.queue <- item:
		w.bytes.Add(sizeOf(item))
		return true
	default:
		return false
	}
}

func sizeOf(item any) int64 {
	if text, ok := item.([]byte); ok {
		return int64(len(text))
	}
	return headBytes
}

// run is the writing goroutine.
func (w *Writer) run() {
	defer close(w.done)
	f := &file{options: w.options, create: create}
	tick := time.NewTicker(flushEvery)
	defer tick.Stop()
	var retryAt time.Time // the end of the back-off after a write error
	handleError := func(err error) {
		if err != nil {
			w.options.Log.Warn("recording paused", "error", err, "rest", errorBackoff)
			retryAt = time.Now().Add(errorBackoff)
			f.abandon()
		}
	}
	for {
		select {
		case item, more := <-w.queue:
			if !more {
				handleError(f.close())
				return
			}
			handleError(w.write(f, item))
			w.bytes.Add(-sizeOf(item))
		case <-tick.C:
			handleError(f.flush())
			if !retryAt.IsZero() && time.Now().After(retryAt) {
				retryAt = time.Time{}
				w.needsFile.Store(true)
			}
		}
	}
}

// write writes a head to a new file, or a step to the open file. If no file is open, the step is dropped.
func (w *Writer) write(f *file, item any) error {
	if head, ok := item.(*Head); ok {
		if err := f.start(head); err != nil {
			return fmt.Errorf("begin the recording %s: %w", w.options.Path, err)
		}
		return nil
	}
	if f.out == nil {
		w.lost.Add(1)
		return nil
	}
	text, err := lineOf(item)
	if err == nil {
		err = f.add(text)
	}
	if err != nil {
		return fmt.Errorf("write to the recording %s: %w", w.options.Path, err)
	}
	if f.stepBytes >= w.options.MaxBytes && !f.notified {
		f.notified = true
		w.needsFile.Store(true)
	}
	return nil
}

func lineOf(step any) ([]byte, error) {
	if partial, ok := step.(*partialStep); ok {
		return partial.finish()
	}
	return step.([]byte), nil
}

// file is the recording file that is being written.
type file struct {
	options   Options
	create    func(path string) (io.WriteCloser, error)
	out       io.WriteCloser
	buf       *bufio.Writer
	stepBytes int64 // the size of the steps written
	notified  bool  // the Writer was notified that the file is full
}

// start opens a new file, and rotates the old files only after the new head is written. A full disk still allows an
// empty file to be created. Rotating first would therefore lose one old recording on every retry.
func (f *file) start(h *Head) error {
	if err := f.close(); err != nil {
		return err
	}
	text, err := h.Encode()
	if err != nil {
		return err
	}
	fresh := f.options.Path + ".new"
	out, err := f.create(fresh)
	if err != nil {
		return err
	}
	_, err = out.Write(text)
	if err == nil {
		err = logfile.Rotate(f.options.Path, f.options.Keep)
	}
	if err == nil {
		err = os.Rename(fresh, f.options.Path)
	}
	if err != nil {
		return errors.Join(err, out.Close(), os.Remove(fresh))
	}
	f.out = out
	f.buf = bufio.NewWriterSize(out, 1<<16)
	f.stepBytes = 0
	f.notified = false
	return nil
}

func create(path string) (io.WriteCloser, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
}

func (f *file) add(text []byte) error {
	n, err := f.buf.Write(text)
	f.stepBytes += int64(n)
	return err
}

func (f *file) flush() error {
	if f.out == nil {
		return nil
	}
	return f.buf.Flush()
}

func (f *file) close() error {
	if f.out == nil {
		return nil
	}
	err := errors.Join(f.buf.Flush(), f.out.Close())
	f.out = nil
	return err
}

// abandon closes the file after a write error, without flushing it.
func (f *file) abandon() {
	if f.out != nil {
		_ = f.out.Close() // The write error was already reported.
		f.out = nil
	}
}
