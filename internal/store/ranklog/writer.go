package ranklog

import (
	"context"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
)

// Output is uploaded after flushDelay, and a member that keeps writing uploads once per flushInterval.
// If the store is slow, the interval grows to slowdown times the duration of an upload, which sheds
// load. It is maxFlushInterval at most, and after a failure.
const (
	flushDelay       = 250 * time.Millisecond
	flushInterval    = time.Second
	maxFlushInterval = 10 * time.Second
	slowdown         = 3
)

// retriedAfter is how long a successful upload must take to have had a request that timed out.
const retriedAfter = 10 * time.Second

// Sink is the part of the blob store that a Writer uses.
type Sink interface {
	Replace(ctx context.Context, key string, content []byte, contentType string) error
	Remove(ctx context.Context, keys ...string) error
}

// Writer buffers the log of one member in one attempt. Writes never wait for the blob store: what it
// has not taken yet is kept in memory, and then on disk. It is safe for concurrent use.
type Writer struct {
	prefix    string
	firstRank int
	changed   chan struct{}
	complete  chan struct{}

	mu      sync.Mutex
	backlog backlog
	record  []byte
	streams []*stream
	closed  bool

	// Only Run uses these. stored lists the segments after the first that may exist in the store.
	stored           []sizedSegment
	storedUnfinished []byte
}

type sizedSegment struct{ number, bytes int }

// NewWriter returns an empty log for the member whose lowest rank is firstRank.
func NewWriter(prefix string, firstRank int) *Writer {
	return &Writer{
		prefix: prefix, firstRank: firstRank, backlog: backlog{segments: []*segment{{}}, limit: maxSegments},
		changed: make(chan struct{}, 1), complete: make(chan struct{}),
	}
}

// SpillTo names a directory for the segments that do not fit in memory, which are otherwise dropped.
// It is created when it is needed, and the caller deletes it.
func (w *Writer) SpillTo(dir string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.backlog.dir = dir
}

// Stream returns a writer for one output of a rank. It must not be called after Close.
func (w *Writer) Stream(rank int, kind gang.LogKind) io.WriteCloser {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := &stream{log: w, rank: rank, kind: kind}
	w.streams = append(w.streams, s)
	return s
}

// Event records something that happened to a rank. It must not be called after Close.
func (w *Writer) Event(rank int, kind gang.LogKind, text string) {
	s := stream{log: w, rank: rank, kind: kind}
	_, _ = s.Write([]byte(strings.ReplaceAll(text, "\r", "") + "\n")) // a stream never fails
}

// Close completes the log once all of its streams are closed. It does not wait.
func (w *Writer) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	w.completeIfUnused()
}

// completeIfUnused needs w.mu.
func (w *Writer) completeIfUnused() {
	if w.closed && len(w.streams) == 0 {
		w.add(w.firstRank, end, nil, false)
		close(w.complete)
	}
}

// add needs w.mu.
func (w *Writer) add(rank int, kind gang.LogKind, text []byte, partial bool) {
	w.record = appendRecord(w.record[:0], time.Now(), rank, kind, text, partial)
	w.backlog.append(w.record)
}

// Run uploads the log until it is complete or ctx ends. A failed upload is repeated with the next
// one, and only the error of the last is returned.
func (w *Writer) Run(ctx context.Context, sink Sink) error {
	var next time.Time
	changed := w.changed
	var due <-chan time.Time
	for {
		select {
		case <-changed:
			changed, due = nil, time.After(max(flushDelay, time.Until(next)))
		case <-due:
			changed = w.changed
			began := time.Now()
			interval := maxFlushInterval
			if w.upload(ctx, sink) == nil {
				interval = min(max(flushInterval, slowdown*time.Since(began)), maxFlushInterval)
			} else {
				mailbox.Notify(w.changed)
			}
			next = began.Add(interval)
		case <-w.complete:
			return w.flush(ctx, sink)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// upload stores the new lines, and then the unfinished ones that follow them.
func (w *Writer) upload(ctx context.Context, sink Sink) error {
	unfinished := w.encodeUnfinished()
	if err := w.flush(ctx, sink); err != nil {
		return err
	}
	return w.storeUnfinished(ctx, sink, unfinished)
}

// flush uploads in order, so a segment is final once a later one exists.
func (w *Writer) flush(ctx context.Context, sink Sink) error {
	w.mu.Lock()
	left := len(w.backlog.segments) // a program may print faster than this loop runs
	w.mu.Unlock()
	for left > 0 {
		w.mu.Lock()
		s, found := w.backlog.oldestUnsent()
		w.mu.Unlock()
		if !found {
			break
		}
		split, err := w.send(ctx, sink, s)
		if err != nil {
			return err
		}
		if err := w.evict(ctx, sink); err != nil {
			return err
		}
		if !split {
			left--
		}
	}
	return nil
}

// send uploads the first segment of the backlog, and reports whether its later lines now form another one.
func (w *Writer) send(ctx context.Context, sink Sink, s segment) (split bool, err error) {
	content, readErr := s.content()
	began := time.Now()
	if readErr == nil { // otherwise it is dropped, so that later lines still arrive
		if s.number > 0 {
			w.stored = slices.DeleteFunc(w.stored, func(old sizedSegment) bool { return old.number == s.number })
			w.stored = append(w.stored, sizedSegment{s.number, s.bytes})
		}
		err = sink.Replace(ctx, segmentKey(w.prefix, w.firstRank, s.number), content, "text/plain")
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil || time.Since(began) >= retriedAfter {
		split = w.backlog.seal(s.bytes)
	}
	if err == nil {
		w.backlog.segments[0].uploaded = s.bytes
	}
	return split, err
}

// evict removes the oldest segments but the first from the store, until the log is within its limit.
func (w *Writer) evict(ctx context.Context, sink Sink) error {
	for w.overLimit() {
		if err := sink.Remove(ctx, segmentKey(w.prefix, w.firstRank, w.stored[0].number)); err != nil {
			return err
		}
		w.stored = w.stored[1:]
	}
	return nil
}

// overLimit leaves room for the first segment and for the growth of the newest. A segment that seal has
// left short counts for less than a full one, but not for nothing, which bounds their number.
func (w *Writer) overLimit() bool {
	total := 2 * segmentBytes
	for _, s := range w.stored[:max(0, len(w.stored)-1)] {
		total += min(segmentBytes, s.bytes+minReadBytes)
	}
	return total > w.backlog.limit*segmentBytes
}

// Unsent returns the segments that Run has not fully uploaded, by key: the content of those in memory, which
// must not be modified, and the names of the others in the directory of SpillTo. The Writer adds no more files to it.
func (w *Writer) Unsent() (contents map[string][]byte, files map[string]string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.backlog.dir = ""
	contents = make(map[string][]byte)
	files = make(map[string]string)
	for _, s := range w.backlog.segments {
		key := segmentKey(w.prefix, w.firstRank, s.number)
		switch {
		case s.uploaded == s.bytes:
		case s.file == "":
			contents[key] = s.data
		default:
			files[key] = filepath.Base(s.file)
		}
	}
	return contents, files
}
