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

// Options say where a recording is kept.
type Options struct {
	// Path is the file that is written. When its steps have MaxBytes it becomes
	// Path.1, what was that Path.2, and so on; Keep of these stay.
	Path     string
	MaxBytes int64
	Keep     int
	Version  string // of the program
	Log      hclog.Logger
}

const (
	// maxQueued and maxQueuedBytes bound the steps that wait for the disk. What comes
	// then is lost, up to the next beginning: no decision waits for the recording of
	// another. A beginning, whose size is not known before it is written, counts as
	// headBytes.
	maxQueued      = 8192
	maxQueuedBytes = 64 << 20
	headBytes      = maxQueuedBytes / 4
	// smallParts is how many events a step has at most that is encoded at once.
	smallParts = 256
	// closeWithin bounds how long the end of a recording waits for the disk.
	closeWithin = 5 * time.Second
	// restAfterFault is how long a disk that failed is left alone.
	restAfterFault = 30 * time.Second
	// flushEvery bounds how old the file is, while there is nothing more to write.
	flushEvery = 200 * time.Millisecond
)

// Writer records what one goroutine tells it, and never makes it wait.
type Writer struct {
	o     Options
	queue chan any // *Head, []byte, or *half where a step is large
	bytes atomic.Int64
	done  chan struct{}
	// begun: what comes belongs to a beginning that was queued.
	begun bool
	n     uint64
	// full: the file has all that it may have, or the disk failed and has rested.
	full atomic.Bool
	// lost counts the steps that were left out.
	lost atomic.Uint64
}

// NewWriter makes a recorder. It opens nothing before the first beginning.
func NewWriter(o Options) *Writer {
	w := &Writer{o: o, queue: make(chan any, maxQueued), done: make(chan struct{})}
	go w.run()
	return w
}

// Close writes what is queued, and ends the recording. A disk that hangs does not
// have it hang.
func (w *Writer) Close() {
	close(w.queue)
	select {
	case <-w.done:
	case <-time.After(closeWithin):
		w.o.Log.Warn("the end of the recording is lost: the disk is not responding", "file", w.o.Path, "waited", closeWithin)
	}
}

// Lost counts the steps that were not recorded.
func (w *Writer) Lost() uint64 { return w.lost.Load() }

// WantsBeginning reports whether Begin should be called before the next step:
// nothing is recorded yet, the file is full, or steps were lost.
func (w *Writer) WantsBeginning() bool {
	return w.full.Load() || !w.begun && len(w.queue) < maxQueued/2 && w.bytes.Load() < maxQueuedBytes/2
}

// Begin starts a new file with the rules and the state that the next step meets.
func (w *Writer) Begin(rules scheduler.Config, s scheduler.Snapshot) {
	w.full.Store(false)
	w.n = 0
	w.begun = w.offer(&Head{Format: Format, Revision: Revision, Version: w.o.Version, Rules: rules, Snapshot: s})
}

// Take records a step. The event must not change after that: a new leader takes over all that waits
// in one, and is to decide on it before that is written down.
func (w *Writer) Take(ev scheduler.Event, at time.Time, decisions []scheduler.Decision, refused error) {
	if !w.begun {
		w.lost.Add(1)
		return
	}
	w.n++
	what, err := encodeSmall(newStep(w.n, ev, at, decisions, refused))
	switch {
	case err != nil:
		w.o.Log.Error("failed to record an event; dropping events until the next file", "error", err)
	case w.offer(what):
		return
	default:
		w.o.Log.Warn("the disk is too slow for the recording; dropping events until the next file", "file", w.o.Path)
	}
	w.begun = false
	w.lost.Add(1)
}

// encodeSmall writes a step as its line, or leaves the event of a large one to who writes the file.
func encodeSmall(s Step) (any, error) {
	if parts(s.Event) > smallParts {
		return s.begin()
	}
	return s.Encode()
}

// parts counts the events in one.
func parts(ev scheduler.Event) int {
	all, many := ev.(scheduler.Together)
	if !many {
		return 1
	}
	n := 0
	for _, one := range all {
		n += parts(one)
	}
	return n
}

func (w *Writer) offer(what any) bool {
	if w.bytes.Load()+sizeOf(what) > maxQueuedBytes {
		return false
	}
	select {
	case w.queue <- what:
		w.bytes.Add(sizeOf(what))
		return true
	default:
		return false
	}
}

func sizeOf(what any) int64 {
	if text, is := what.([]byte); is {
		return int64(len(text))
	}
	return headBytes
}

// run is the goroutine that writes.
func (w *Writer) run() {
	defer close(w.done)
	f := &file{o: w.o, create: create}
	tick := time.NewTicker(flushEvery)
	defer tick.Stop()
	var until time.Time // a disk that failed rests
	fault := func(err error) {
		if err != nil {
			w.o.Log.Warn("recording paused", "error", err, "rest", restAfterFault)
			until = time.Now().Add(restAfterFault)
			f.drop()
		}
	}
	for {
		select {
		case what, more := <-w.queue:
			if !more {
				fault(f.close())
				return
			}
			fault(w.write(f, what))
			w.bytes.Add(-sizeOf(what))
		case <-tick.C:
			fault(f.flush())
			if !until.IsZero() && time.Now().After(until) {
				until = time.Time{}
				w.full.Store(true)
			}
		}
	}
}

// write writes a head to a new file, or a step to the one that is open; without
// one the step is lost.
func (w *Writer) write(f *file, what any) error {
	if head, is := what.(*Head); is {
		if err := f.begin(head); err != nil {
			return fmt.Errorf("begin the recording %s: %w", w.o.Path, err)
		}
		return nil
	}
	if f.out == nil {
		w.lost.Add(1)
		return nil
	}
	text, err := lineOf(what)
	if err == nil {
		err = f.add(text)
	}
	if err != nil {
		return fmt.Errorf("write to the recording %s: %w", w.o.Path, err)
	}
	if f.steps >= w.o.MaxBytes && !f.told {
		f.told = true
		w.full.Store(true)
	}
	return nil
}

func lineOf(step any) ([]byte, error) {
	if h, is := step.(*half); is {
		return h.finish()
	}
	return step.([]byte), nil
}

// file is the one that is written.
type file struct {
	o      Options
	create func(path string) (io.WriteCloser, error)
	out    io.WriteCloser
	buf    *bufio.Writer
	steps  int64 // bytes
	told   bool  // that it is full
}

// begin opens a new file, and moves the others on by one once its head is written:
// a full disk has room for the name of a file, and each try would cost a recording.
func (f *file) begin(h *Head) error {
	if err := f.close(); err != nil {
		return err
	}
	text, err := h.Encode()
	if err != nil {
		return err
	}
	fresh := f.o.Path + ".new"
	out, err := f.create(fresh)
	if err != nil {
		return err
	}
	_, err = out.Write(text)
	if err == nil {
		err = logfile.Rotate(f.o.Path, f.o.Keep)
	}
	if err == nil {
		err = os.Rename(fresh, f.o.Path)
	}
	if err != nil {
		return errors.Join(err, out.Close(), os.Remove(fresh))
	}
	f.out = out
	f.buf = bufio.NewWriterSize(out, 1<<16)
	f.steps = 0
	f.told = false
	return nil
}

func create(path string) (io.WriteCloser, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
}

func (f *file) add(text []byte) error {
	n, err := f.buf.Write(text)
	f.steps += int64(n)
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

// drop leaves a file that cannot be written as it is.
func (f *file) drop() {
	if f.out != nil {
		_ = f.out.Close() // it has failed already
		f.out = nil
	}
}
