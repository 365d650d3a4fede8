package ranklog

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/mailbox"
)

// The first output after a quiet period is uploaded after flushDelay. A member that keeps writing uploads once per
// followedInterval while its log is followed, and once per unreadInterval otherwise. If the store is slow,
// followedInterval grows to slowdown times the duration of an upload, which sheds load. It is capped at maxBackoff,
// which is also the interval after a failure.
const (
	flushDelay       = 250 * time.Millisecond
	followedInterval = time.Second
	unreadInterval   = 20 * time.Second
	maxBackoff       = 10 * time.Second
	slowdown         = 3
)

// Sink is the part of the blob store that a Writer uses.
type Sink interface {
	Replace(ctx context.Context, key string, content []byte, contentType string) error
	Remove(ctx context.Context, keys ...string) error
}

// Follow makes the Writer upload every second until the given time. It calls onStored once a reader need not wait any
// longer for earlier output. onStored must not block, and may never be called if Run has returned.
func (w *Writer) Follow(until time.Time, onStored func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	followed := time.Now().Before(w.followedUntil)
	w.followedUntil = until
	if followed && w.onStored == nil {
		onStored()
		return
	}
	w.onStored = onStored
	mailbox.Notify(w.urgent)
}

func (w *Writer) isFollowed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Now().Before(w.followedUntil)
}

// Run uploads the log until it is complete or ctx ends. A failed upload is retried as part of the next one, and only
// the error of the final upload is returned.
func (w *Writer) Run(ctx context.Context, sink Sink) error {
	var next, lastUpload time.Time
	var due <-chan time.Time
	changed := w.changed
	for {
		select {
		case <-changed:
			changed = nil
			due = time.After(max(flushDelay, time.Until(next)))
		case <-due:
			changed = w.changed
			started := time.Now()
			deferred := !w.isFollowed() && started.Sub(lastUpload) < unreadInterval
			var err error
			if deferred {
				err = w.storeSealed(ctx, sink) // deferring a sealed segment would not save a request
			} else {
				lastUpload = started
				err = w.upload(ctx, sink)
			}
			if err != nil || deferred {
				mailbox.Notify(w.changed)
			}
			next = started.Add(uploadInterval(time.Since(started), err))
		case <-w.urgent:
			_ = w.upload(ctx, sink) // ignore errors, because a regular upload of the same output follows
		case <-w.complete:
			return w.flush(ctx, sink)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// uploadInterval returns the minimum time between the starts of two uploads.
func uploadInterval(took time.Duration, err error) time.Duration {
	if err != nil {
		return maxBackoff
	}
	return min(max(followedInterval, slowdown*took), maxBackoff)
}

// upload stores the new lines, and then the unfinished ones that follow them.
func (w *Writer) upload(ctx context.Context, sink Sink) error {
	w.mu.Lock()
	onStored := w.onStored
	w.onStored = nil
	w.mu.Unlock()
	if onStored != nil {
		defer onStored()
	}
	unfinished := w.encodeUnfinished()
	if err := w.flush(ctx, sink); err != nil {
		return err
	}
	return w.storeUnfinished(ctx, sink, unfinished)
}

// flush uploads all records. It uploads them in order, so a segment is complete once a later segment has an object.
func (w *Writer) flush(ctx context.Context, sink Sink) error {
	if err := w.storeSealed(ctx, sink); err != nil {
		return err
	}
	s, found := w.oldestSegment()
	switch {
	case !found:
		return nil
	case s.sealed:
		return w.storeSealed(ctx, sink)
	case s.sentBytes == s.bytes:
		return nil
	case len(s.pieceOffsets) < maxPieces:
		return w.storePiece(ctx, sink, s)
	}
	w.mu.Lock()
	w.backlog.seal()
	w.mu.Unlock()
	return w.storeSealed(ctx, sink)
}

// oldestSegment returns a copy of the first segment of the backlog.
func (w *Writer) oldestSegment() (_ segment, found bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.backlog.segments) == 0 {
		return segment{}, false
	}
	return *w.backlog.segments[0], true
}

// storePiece uploads the new records of the oldest segment.
func (w *Writer) storePiece(ctx context.Context, sink Sink, s segment) error {
	err := sink.Replace(ctx, pieceKey(w.prefix, w.firstRank, s.number, s.sentBytes), s.data[s.sentBytes:], "text/plain")
	w.mu.Lock()
	defer w.mu.Unlock()
	first := w.backlog.segments[0]
	first.pieceOffsets = append(first.pieceOffsets, s.sentBytes)
	first.sentBytes = s.bytes
	if err != nil && !first.sealed {
		// The store may still execute the request, so its key cannot be reused for a longer piece.
		w.backlog.seal()
	}
	return err
}

// storeSealed uploads the segments that have stopped growing.
func (w *Writer) storeSealed(ctx context.Context, sink Sink) error {
	w.mu.Lock()
	pending := len(w.backlog.segments) // count the segments first, because a program may add them faster than this loop uploads them
	w.mu.Unlock()
	for range pending {
		s, found := w.oldestSegment()
		if !found || !s.sealed {
			break
		}
		if err := w.storeSegment(ctx, sink, s); err != nil {
			return err
		}
		if err := w.evict(ctx, sink); err != nil {
			return err
		}
	}
	return nil
}

// storeSegment uploads the oldest segment in place of its pieces.
func (w *Writer) storeSegment(ctx context.Context, sink Sink, s segment) error {
	content, readErr := s.content()
	if readErr == nil { // an unreadable segment is dropped, so that later lines still arrive
		if err := sink.Replace(ctx, segmentKey(w.prefix, w.firstRank, s.number), content, "text/plain"); err != nil {
			return err
		}
	}
	w.mu.Lock()
	w.backlog.remove(0)
	w.mu.Unlock()
	if s.number > 0 {
		// The weight is what a segment counts toward the size limit. A short segment weighs at least minReadBytes,
		// which limits the number of segments.
		weight := min(segmentBytes, s.bytes+minReadBytes)
		w.stored = append(w.stored, weightedSegment{s.number, weight})
		w.storedWeight += weight
	}
	w.removePieces(ctx, sink, s)
	return nil
}

// removePieces deletes a segment's pieces, and ignores errors. Readers skip any pieces that remain, which expire with the log.
func (w *Writer) removePieces(ctx context.Context, sink Sink, s segment) {
	var group errgroup.Group
	group.SetLimit(parallelRemovals)
	for _, offset := range s.pieceOffsets {
		group.Go(func() error { return sink.Remove(ctx, pieceKey(w.prefix, w.firstRank, s.number, offset)) })
	}
	_ = group.Wait()
}

// weightedSegment is a stored segment, with the bytes that it counts toward the size limit.
type weightedSegment struct{ number, weight int }

// evict removes the oldest segments, except the first, from the store until the log is within its size limit.
func (w *Writer) evict(ctx context.Context, sink Sink) error {
	limit := (w.backlog.limit - 2) * segmentBytes // reserve space for the first segment and the growing one
	for w.storedWeight > limit {
		oldest := w.stored[0]
		if err := sink.Remove(ctx, segmentKey(w.prefix, w.firstRank, oldest.number)); err != nil {
			return err
		}
		w.stored = w.stored[1:]
		w.storedWeight -= oldest.weight
	}
	return nil
}
