package cache

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// ErrRange means that a range lies outside its file.
var ErrRange = errors.New("the range is outside the file")

// OpenManifest opens the manifest of a version, waiting until it has arrived or ctx ends.
func (c *Cache) OpenManifest(ctx context.Context, digest string) (*os.File, error) {
	err := c.await(ctx, func() bool {
		v := c.versions[digest]
		return v != nil && (v.ready || v.downloads > 0)
	})
	if err != nil {
		return nil, err
	}
	return os.Open(c.dir.manifest(digest))
}

// OpenRange opens a file of a version, waiting until the bytes from first to last are verified or ctx ends. The
// caller must not read outside that range.
func (c *Cache) OpenRange(ctx context.Context, digest, id string, first, last int64) (*os.File, error) {
	var requestErr error
	err := c.await(ctx, func() bool {
		v := c.versions[digest]
		if v == nil {
			return false
		}
		switch f := v.byID[id]; {
		case f == nil:
			requestErr = os.ErrNotExist
		case first < 0 || first > last || last >= f.Bytes:
			requestErr = ErrRange
		default:
			return slices.Min(f.pieces[first/weights.PieceBytes:last/weights.PieceBytes+1]) == verified
		}
		return true
	})
	if err := errors.Join(err, requestErr); err != nil {
		return nil, err
	}
	// Try the partial file first, so that a rename between the two attempts is harmless.
	if content, err := os.Open(c.dir.partial(id)); err == nil {
		return content, nil
	}
	return os.Open(c.dir.file(id))
}

// await blocks until done returns true or ctx ends. It calls done with mu held.
func (c *Cache) await(ctx context.Context, done func() bool) error {
	for {
		c.mu.Lock()
		ok := done()
		changed := c.changed
		c.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
