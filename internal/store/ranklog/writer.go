package ranklog

import (
	"io"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
)

// Writer buffers the log of one member in one attempt. Writes never wait for the blob store: output that has not been
// uploaded yet is kept in memory and on disk. It is safe for concurrent use.
type Writer struct {
	prefix    string
	firstRank int
	changed   chan struct{}
	// urgent requests an upload without delay.
	urgent   chan struct{}
	complete chan struct{}

	mu            sync.Mutex
	backlog       backlog
	streams       []*stream
	closed        bool
	followedUntil time.Time
	// onStored, if set, is called after the next upload.
	onStored func()

	// Only Run uses the remaining fields. stored lists the segments that are in the store, except for the first one.
	stored           []weightedSegment
	storedWeight     int
	storedUnfinished []byte
}

// NewWriter returns an empty log for the member whose lowest rank is firstRank.
func NewWriter(prefix string, firstRank int) *Writer {
	return &Writer{
		prefix:    prefix,
		firstRank: firstRank,
		backlog:   backlog{firstRank: firstRank, limit: maxSegments},
		changed:   make(chan struct{}, 1),
		urgent:    make(chan struct{}, 1),
		complete:  make(chan struct{}),
	}
}

// SaveTo sets an existing directory in which to keep the segments that have not been uploaded. Each line is written
// there immediately, so it survives the process. A file's key in the store is the log's prefix followed by the file's
// name. The caller deletes the directory.
func (w *Writer) SaveTo(dir string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.backlog.dir = dir
	w.backlog.save()
}

// Stream returns a writer for one output stream of a rank. It must not be called after Close.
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
	if kind != gang.LogStdout && kind != gang.LogStderr {
		mailbox.Notify(w.urgent) // upload immediately, because a rank has failed and its node may fail next
	}
}

// Close completes the log once all of its streams are closed. It does not wait.
func (w *Writer) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	w.completeIfUnused()
}

// completeIfUnused writes the end record once the Writer and all of its streams are closed. The caller must hold w.mu.
func (w *Writer) completeIfUnused() {
	if w.closed && len(w.streams) == 0 {
		w.backlog.append(appendHeader(nil, time.Now(), w.firstRank, endKind), nil, lineEnd)
		w.backlog.seal()
		close(w.complete)
	}
}

// Unsent stops the writes to the directory of SaveTo, and reports whether any segment has not been uploaded. It
// returns the content of the unsent segments that are not in that directory, keyed by their keys in the store. The
// caller must not modify the content.
func (w *Writer) Unsent() (unsaved map[string][]byte, found bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.backlog.dir = ""
	unsaved = make(map[string][]byte)
	for _, s := range w.backlog.segments {
		if s.file == "" {
			unsaved[segmentKey(w.prefix, w.firstRank, s.number)] = s.data
		}
	}
	return unsaved, len(w.backlog.segments) > 0
}
