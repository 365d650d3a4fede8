package blob

import (
	"context"
	"io"
	"sync"

	gocloud "gocloud.dev/blob"
)

// fileBufferBytes is the size of each read from a file. It is large enough that handing the read to another goroutine
// costs little.
const fileBufferBytes = 256 << 10

// body is an open range of an object.
type body interface {
	io.ReadCloser
	// Size returns the size of the whole object, not of the range.
	Size() int64
}

// openBody opens a range of an object. Call it only from a function that attempt runs. Canceling ctx interrupts the
// reads. A length of -1 reads to the end.
func (s *Store) openBody(ctx context.Context, key string, offset, length int64) (body, error) {
	r, err := s.bucket.NewRangeReader(ctx, key, offset, length, nil)
	if err != nil {
		return nil, err
	}
	if d, isDirectory := s.backend.(directory); isDirectory {
		return &fileBody{ctx: ctx, root: d.root, retry: s.retry, file: r, buffer: make([]byte, min(r.Size()+1, fileBufferBytes))}, nil
	}
	return r, nil
}

// fileBody is the body of an object in a directory. It reads into a private buffer rather than the caller's. If the
// file system hangs, Read abandons the system call, which may then fill the buffer at any later time.
type fileBody struct {
	ctx   context.Context
	root  string
	retry backoff

	mu   sync.Mutex // keeps Close from overlapping an abandoned read
	file *gocloud.Reader

	buffer, unread []byte
	err            error // never cleared, so the buffer is never reused after an error
}

func (b *fileBody) Size() int64 { return b.file.Size() }

func (b *fileBody) Read(p []byte) (int, error) {
	if len(b.unread) == 0 && b.err == nil {
		b.unread, b.err = callAbandonable(b.ctx, b.root, b.retry, func(context.Context) ([]byte, error) {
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

// Close closes the file in the background, because closing also blocks while an NFS server is down.
func (b *fileBody) Close() error {
	go func() {
		slots := mountOf(b.root).slots
		_ = slots.Acquire(context.Background(), 1) // cannot fail
		defer slots.Release(1)
		b.mu.Lock() // lock after acquiring the slot, in the same order as Read
		defer b.mu.Unlock()
		b.file.Close()
	}()
	return nil
}
