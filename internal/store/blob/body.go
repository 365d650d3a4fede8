package blob

import (
	"context"
	"io"
	"sync"

	gocloud "gocloud.dev/blob"
)

// fileBufferBytes makes the cost of handing each read to another goroutine negligible.
const fileBufferBytes = 256 << 10

// body is an open range of an object.
type body interface {
	io.ReadCloser
	// Size is that of the whole object.
	Size() int64
}

// openBody must be called within a request. ctx bounds the reads. A length of -1 reads to the end.
func (s *Store) openBody(ctx context.Context, key string, offset, length int64) (body, error) {
	r, err := s.bucket.NewRangeReader(ctx, key, offset, length, nil)
	if err != nil {
		return nil, err
	}
	if d, local := s.creator.(directory); local {
		return &fileBody{ctx: ctx, root: d.root, retry: s.retry, file: r, buffer: make([]byte, min(r.Size()+1, fileBufferBytes))}, nil
	}
	return r, nil
}

// fileBody reads into a buffer of its own, because an abandoned read may fill it at any later time.
type fileBody struct {
	ctx   context.Context
	root  string
	retry backoff

	mu   sync.Mutex // keeps Close from overlapping an abandoned read
	file *gocloud.Reader

	buffer, unread []byte
	err            error // final, so the buffer is not used again
}

func (b *fileBody) Size() int64 { return b.file.Size() }

func (b *fileBody) Read(p []byte) (int, error) {
	if len(b.unread) == 0 && b.err == nil {
		b.unread, b.err = call(b.ctx, b.root, b.retry, func(context.Context) ([]byte, error) {
			b.mu.Lock()
			defer b.mu.Unlock()
			n, err := b.file.Read(b.buffer)
			return b.buffer[:n], err
		})
	}
	if len(b.unread) == 0 {
		return 0, b.err
	}
	n := copy(p, b.unread)
	b.unread = b.unread[n:]
	return n, nil
}

// Close does not wait, because closing a file also needs an NFS server.
func (b *fileBody) Close() error {
	go func() {
		slots := mountOf(b.root).slots
		_ = slots.Acquire(context.Background(), 1) // cannot fail
		defer slots.Release(1)
		b.mu.Lock() // after the slot, as in Read
		defer b.mu.Unlock()
		b.file.Close()
	}()
	return nil
}
