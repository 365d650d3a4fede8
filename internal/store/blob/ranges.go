package blob

import (
	"context"
	"encoding/hex"
	"io"
	"os"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/gangd/gangd/internal/gang"
)

const (
	// rangeRequests limits the concurrent range requests of all downloads in a process. Several are needed because
	// object stores limit the throughput of each connection.
	rangeRequests = 16
	minRangeBytes = 4 << 20
	maxRangeBytes = 64 << 20
	// rangesAhead limits how many ranges of a file can be requested but not yet hashed. With this limit they are
	// hashed from the page cache, and few are left to hash when the last one arrives.
	rangesAhead = 2 * rangeRequests
	// rangesPerFile is the target number of ranges, chosen so that rangesAhead ranges are a small part of a file.
	rangesPerFile = 8 * rangesAhead
)

var rangeSlots = semaphore.NewWeighted(rangeRequests)

// FetchFile is Fetch with parallel range requests. The file must be empty, and open for
// reading and writing.
func (s *Store) FetchFile(ctx context.Context, a gang.Artifact, to *os.File) error {
	sum, err := hex.DecodeString(a.SHA256)
	if err != nil || a.Bytes < 2*minRangeBytes {
		return s.Fetch(ctx, a, to)
	}
	// Check the object's size first, because a request for a range beyond the end of a truncated object would look
	// like an outage.
	if exists, err := s.hasArtifact(ctx, a); err != nil {
		return err
	} else if !exists {
		return s.wrapError("fetch", a.Key, ErrNotFound)
	}
	group, ctx := errgroup.WithContext(ctx)
	file := &serialWriter{file: to}
	requested := make(chan fetchedRange, rangesAhead)
	group.Go(func() error {
		_, err := copyBuffered(io.Discard, newVerifier(Metered(ctx, &rangeReader{ctx: ctx, ranges: requested}), sum, a.Bytes))
		return err
	})
	group.Go(func() error {
		rangeBytes := min(max(a.Bytes/rangesPerFile, minRangeBytes), maxRangeBytes)
		rangeBytes -= rangeBytes % copyBytes // so that no two requests write to one page
		for offset := int64(0); offset < a.Bytes; offset += rangeBytes {
			r := fetchedRange{io.NewSectionReader(to, offset, min(rangeBytes, a.Bytes-offset)), make(chan struct{})}
			select {
			case requested <- r:
			case <-ctx.Done():
				return ctx.Err()
			}
			if err := rangeSlots.Acquire(ctx, 1); err != nil {
				return err
			}
			group.Go(func() error {
				defer rangeSlots.Release(1)
				return s.fetchRange(ctx, a.Key, r, file)
			})
		}
		close(requested)
		return nil
	})
	if err := group.Wait(); err != nil {
		return s.wrapError("fetch", a.Key, err)
	}
	return nil
}

// serialWriter serializes writes to a file. The kernel does so too, but its waiters spin on cores that could be hashing.
type serialWriter struct {
	mu   sync.Mutex
	file *os.File
}

func (w *serialWriter) WriteAt(p []byte, offset int64) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.file.WriteAt(p, offset)
}

// fetchedRange is a part of a file. done is closed once it has been downloaded.
type fetchedRange struct {
	section *io.SectionReader
	done    chan struct{}
}

// rangeReader reads ranges in order, waiting for each to be downloaded.
type rangeReader struct {
	ctx     context.Context
	ranges  <-chan fetchedRange
	current io.Reader // nil between two ranges
}

func (r *rangeReader) Read(p []byte) (int, error) {
	if r.current == nil {
		if err := r.awaitNext(); err != nil {
			return 0, err
		}
	}
	n, err := r.current.Read(p)
	if err == io.EOF {
		r.current = nil
		return n, nil
	}
	return n, err
}

func (r *rangeReader) awaitNext() error {
	var next fetchedRange
	var more bool
	select {
	case next, more = <-r.ranges:
	case <-r.ctx.Done():
		return r.ctx.Err()
	}
	if !more {
		return io.EOF
	}
	select {
	case <-next.done:
		r.current = next.section
		return nil
	case <-r.ctx.Done():
		return r.ctx.Err()
	}
}

func (s *Store) fetchRange(ctx context.Context, key string, part fetchedRange, to io.WriterAt) error {
	_, offset, length := part.section.Outer()
	r := &reader{store: s, ctx: ctx, key: key, offset: offset, end: offset + length}
	defer r.Close()
	if err := r.open(); err != nil {
		return err
	}
	// If the object is too short, the verifier reports it.
	if _, err := copyBuffered(io.NewOffsetWriter(to, offset), io.LimitReader(Metered(ctx, r), length)); err != nil {
		return err
	}
	close(part.done)
	return nil
}
