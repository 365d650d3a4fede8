package ranklog

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/time/rate"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
)

// A line is uploaded after flushDelay. After flushBurst uploads in quick succession, a member that
// keeps writing uploads once per flushInterval: 200 requests a second from 2,000 members.
const (
	flushDelay    = time.Second
	flushBurst    = 10
	flushInterval = 10 * time.Second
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
	// users counts the open streams, plus one until Close.
	users int

	// stored lists the segments after the first that may exist in the store. Only Run uses it.
	stored []sizedSegment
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
		prefix: prefix, firstRank: firstRank, pending: []*segment{{}}, users: 1,
		changed: make(chan struct{}, 1), complete: make(chan struct{}),
	}
}

// Stream returns a writer for one output of a rank. It must not be called after Close.
func (w *Writer) Stream(rank int, kind gang.LogKind) io.WriteCloser {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.users++
	return &stream{log: w, rank: rank, kind: kind}
}

// Event records something that happened to a rank. It must not be called after Close.
func (w *Writer) Event(rank int, kind gang.LogKind, text string) {
	s := stream{log: w, rank: rank, kind: kind}
	_, _ = s.Write([]byte(text + "\n")) // a stream never fails
}

// Close completes the log once all of its streams are closed. It does not wait.
func (w *Writer) Close() { w.release() }

func (w *Writer) release() {
	w.mu.Lock()
	w.users--
	last := w.users == 0
	w.mu.Unlock()
	if last {
		w.add(w.firstRank, end, nil)
		close(w.complete)
	}
}

func (w *Writer) add(rank int, kind gang.LogKind, text []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.record = appendRecord(w.record[:0], time.Now(), rank, kind, text)
	last := w.pending[len(w.pending)-1]
	// A segment stays below segmentBytes, so that its end is not the position of the next one.
	if len(last.data)+len(w.record) >= segmentBytes {
		last = &segment{number: last.number + 1}
		w.pending = slices.DeleteFunc(append(w.pending, last), func(s *segment) bool { return evicted(s.number, last.number) })
	}
	last.data = append(last.data, w.record...)
	mailbox.Notify(w.changed)
}

func evicted(number, newest int) bool { return number > 0 && newest-number >= maxSegments-1 }

// Run uploads the log until it is complete or ctx ends. A failed upload is repeated with the next
// one, and only the error of the last is returned.
func (w *Writer) Run(ctx context.Context, sink Sink) error {
	limiter := rate.NewLimiter(rate.Every(flushInterval), flushBurst)
	changed := w.changed
	var due <-chan time.Time
	for {
		select {
		case <-changed:
			changed, due = nil, time.After(max(flushDelay, limiter.Reserve().Delay()))
		case <-due:
			changed = w.changed
			if w.flush(ctx, sink) != nil {
				mailbox.Notify(w.changed)
			}
		case <-w.complete:
			return w.flush(ctx, sink)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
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

// stream splits output into lines. A carriage return also ends a line, so that progress bars show.
type stream struct {
	log     *Writer
	rank    int
	kind    gang.LogKind
	partial []byte
	afterCR bool
}

// Write implements io.Writer.
func (s *stream) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		i := bytes.IndexAny(rest, "\r\n")
		if i < 0 {
			s.extend(rest)
			break
		}
		s.extend(rest[:i])
		if len(s.partial) > 0 || rest[i] == '\n' && !s.afterCR {
			s.emit(len(s.partial))
		}
		s.afterCR, rest = rest[i] == '\r', rest[i+1:]
	}
	return len(p), nil
}

func (s *stream) extend(text []byte) {
	for s.partial = append(s.partial, text...); len(s.partial) > maxTextBytes; {
		n := maxTextBytes
		for n > maxTextBytes-utf8.UTFMax && !utf8.RuneStart(s.partial[n]) {
			n--
		}
		s.emit(n)
	}
}

func (s *stream) emit(n int) {
	s.log.add(s.rank, s.kind, s.partial[:n])
	s.partial = slices.Delete(s.partial, 0, n)
}

// Close implements io.Closer. It records an unterminated last line.
func (s *stream) Close() error {
	if len(s.partial) > 0 {
		s.emit(len(s.partial))
	}
	s.log.release()
	return nil
}
