package ranklog

import (
	"context"
	"io"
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

// Writer buffers the log of one member in one attempt. Writes never wait for the blob store. It is
// safe for concurrent use.
type Writer struct {
	prefix    string
	firstRank int
	changed   chan struct{}
	complete  chan struct{}

	mu sync.Mutex
	// pending holds the segments that are not fully uploaded. The last one is still growing.
	pending []*segment
	record  []byte
	streams []*stream
	closed  bool

	// Only Run uses these. stored lists the segments after the first that may exist in the store.
	stored           []sizedSegment
	storedUnfinished []byte
}

type sizedSegment struct{ number, bytes int }

type segment struct {
	number   int
	data     []byte
	uploaded int
}

// NewWriter returns an empty log for the member whose lowest rank is firstRank.
func NewWriter(prefix string, firstRank int) *Writer {
	return &Writer{
		prefix: prefix, firstRank: firstRank, pending: []*segment{{}},
		changed: make(chan struct{}, 1), complete: make(chan struct{}),
	}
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
	last := w.pending[len(w.pending)-1]
	// A segment stays below segmentBytes, so that its end is not the position of the next one.
	if len(last.data)+len(w.record) >= segmentBytes {
		last = &segment{number: last.number + 1}
		w.pending = slices.DeleteFunc(append(w.pending, last), func(s *segment) bool { return evicted(s.number, last.number) })
	}
	last.data = append(last.data, w.record...)
}

func evicted(number, newest int) bool { return number > 0 && newest-number >= maxSegments-1 }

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
	for _, s := range w.unsent() {
		if s.number > 0 {
			w.stored = append(slices.DeleteFunc(w.stored, func(old sizedSegment) bool { return old.number == s.number }), sizedSegment{s.number, len(s.data)})
		}
		began := time.Now()
		err := sink.Replace(ctx, segmentKey(w.prefix, w.firstRank, s.number), s.data, "text/plain")
		split := (err != nil || time.Since(began) >= retriedAfter) && w.seal(s)
		if err != nil {
			return err
		}
		w.markSent(s)
		for w.overLimit() {
			if err := sink.Remove(ctx, segmentKey(w.prefix, w.firstRank, w.stored[0].number)); err != nil {
				return err
			}
			w.stored = w.stored[1:]
		}
		if split {
			return w.flush(ctx, sink)
		}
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
	return total > maxSegments*segmentBytes
}

// seal ends a segment at the content that was sent, and reports whether that has renumbered the later ones.
// The store may still carry out an abandoned request, which would overwrite a longer version.
func (w *Writer) seal(sent segment) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.IndexFunc(w.pending, func(s *segment) bool { return s.number == sent.number })
	if i < 0 || i < len(w.pending)-1 && len(w.pending[i].data) == len(sent.data) {
		return false
	}
	s := w.pending[i]
	rest := &segment{number: s.number, data: slices.Clone(s.data[len(sent.data):])}
	s.data, w.pending = sent.data, slices.Insert(w.pending, i+1, rest)
	for _, later := range w.pending[i+1:] {
		later.number++
	}
	return true
}

// Unsent returns the segments that Run has not fully uploaded, by key. They must not be modified.
func (w *Writer) Unsent() map[string][]byte {
	segments := make(map[string][]byte)
	for _, s := range w.unsent() {
		segments[segmentKey(w.prefix, w.firstRank, s.number)] = s.data
	}
	return segments
}

func (w *Writer) unsent() []segment {
	w.mu.Lock()
	defer w.mu.Unlock()
	var unsent []segment
	for _, s := range w.pending {
		if s.uploaded < len(s.data) {
			unsent = append(unsent, *s)
		}
	}
	return unsent
}

func (w *Writer) markSent(sent segment) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending = slices.DeleteFunc(w.pending, func(s *segment) bool { return s.number < sent.number })
	if first := w.pending[0]; first.number == sent.number {
		first.uploaded = len(sent.data)
	}
}
