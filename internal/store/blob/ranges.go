package blob

import (
	"context"
	"encoding/hex"
	"io"
	"os"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/gangd/gangd/internal/gang"
)

const (
	// rangeRequests bounds the range requests of all downloads of a process. Object stores
	// limit the throughput of each connection.
	rangeRequests = 16
	minRangeBytes = 4 << 20
	maxRangeBytes = 64 << 20
)

var rangeSlots = semaphore.NewWeighted(rangeRequests)

// FetchFile is Fetch with parallel range requests. The file must be empty, and open for
// reading and writing.
func (s *Store) FetchFile(ctx context.Context, a gang.Artifact, to *os.File) error {
	sum, err := hex.DecodeString(a.SHA256)
	if err != nil || a.Bytes < 2*minRangeBytes {
		return s.Fetch(ctx, a, to)
	}
	// A range beyond the end of a truncated object would look like an outage.
	if there, err := s.holds(ctx, a); err != nil {
		return err
	} else if !there {
		return s.failed("fetch", a.Key, ErrNotFound)
	}
	group, ctx := errgroup.WithContext(ctx)
	rangeBytes := min(max(a.Bytes/rangeRequests+1, minRangeBytes), maxRangeBytes)
	var ranges []io.Reader
	var pending []fetchedRange
	for offset := int64(0); offset < a.Bytes; offset += rangeBytes {
		r := fetchedRange{ctx, io.NewSectionReader(to, offset, min(rangeBytes, a.Bytes-offset)), make(chan struct{})}
		ranges, pending = append(ranges, r), append(pending, r)
	}
	group.Go(func() error { // hashes each range while it is still in the page cache
		_, err := io.Copy(io.Discard, verify(Metered(ctx, io.MultiReader(ranges...)), sum, a.Bytes))
		return err
	})
	for _, r := range pending {
		if rangeSlots.Acquire(ctx, 1) != nil {
			break // the verifier reports why
		}
		group.Go(func() error {
			defer rangeSlots.Release(1)
			return s.fetchRange(a.Key, r, to)
		})
	}
	if err := group.Wait(); err != nil {
		return s.failed("fetch", a.Key, err)
	}
	return nil
}

// fetchedRange reads a part of a file once it has been downloaded.
type fetchedRange struct {
	ctx     context.Context
	section *io.SectionReader
	done    chan struct{}
}

func (r fetchedRange) Read(p []byte) (int, error) {
	select {
	case <-r.done:
		return r.section.Read(p)
	case <-r.ctx.Done():
		return 0, r.ctx.Err()
	}
}

func (s *Store) fetchRange(key string, part fetchedRange, to io.WriterAt) error {
	_, offset, length := part.section.Outer()
	r := &reader{store: s, ctx: part.ctx, key: key, offset: offset, end: offset + length}
	defer r.Close()
	if err := r.open(); err != nil {
		return err
	}
	if _, err := io.CopyN(io.NewOffsetWriter(to, offset), Metered(part.ctx, r), length); err != nil {
		return err
	}
	close(part.done)
	return nil
}
