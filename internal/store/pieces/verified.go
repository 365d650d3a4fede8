package pieces

import (
	"bytes"
	"context"
	"io"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// OpenVerified is like Open, but returns only bytes whose checksum it has verified. A mismatch gives an error that
// wraps blob.ErrDamaged. It holds a few pieces in memory.
func OpenVerified(ctx context.Context, store *blob.Store, a gang.Artifact) (io.ReadSeekCloser, error) {
	if !isList(a.Key) {
		return openVerifiedObject(ctx, store, a)
	}
	objects, err := readWholeList(ctx, store, a)
	if err != nil {
		return nil, err
	}
	return join(ctx, objects, func(ctx context.Context, piece gang.Artifact) (io.ReadSeekCloser, error) {
		return openVerifiedObject(ctx, store, piece)
	}), nil
}

// openVerifiedObject reads an object into memory. An archive of an earlier release can be too large for that, and is
// read twice instead.
func openVerifiedObject(ctx context.Context, store *blob.Store, a gang.Artifact) (io.ReadSeekCloser, error) {
	if a.Bytes > maxPieceBytes {
		if err := store.Fetch(ctx, a, io.Discard); err != nil {
			return nil, err
		}
		return store.Open(ctx, a.Key)
	}
	content := buffers.Get().(*bytes.Buffer)
	content.Reset()
	content.Grow(int(a.Bytes) + bytes.MinRead)
	if err := store.Fetch(ctx, a, content); err != nil {
		return nil, err
	}
	return &bufferedObject{bytes.NewReader(content.Bytes()), content}, nil
}

// bufferedObject reads an object from a buffer of the pool.
type bufferedObject struct {
	*bytes.Reader
	buffer *bytes.Buffer // nil after Close
}

func (o *bufferedObject) Close() error {
	if o.buffer != nil {
		o.Reset(nil)
		buffers.Put(o.buffer)
		o.buffer = nil
	}
	return nil
}
