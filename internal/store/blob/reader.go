package blob

import (
	"context"
	"fmt"
	"io"
	"time"
)

// reader reads an object from any offset. If the connection breaks, it resumes where it stopped, which is safe
// because objects never change. Stores routinely close connections, for example those of slow readers.
type reader struct {
	store *Store
	ctx   context.Context
	key   string
	// size is set when the object is first opened.
	size, offset int64
	// end is the exclusive end of the requested range, or 0 to read to the end of the object.
	end int64

	body *stoppableBody
	// bodyOffset is the offset of the next byte in body, or -1 if body has failed.
	bodyOffset int64
	// failures counts the consecutive connections that broke before delivering any data.
	failures int
}

// stoppableBody is a body with a function that interrupts its reads.
type stoppableBody struct {
	body
	stop context.CancelFunc
}

func (b *stoppableBody) Close() error {
	defer b.stop()
	return b.body.Close()
}

// open replaces body with one that starts at the current offset.
func (r *reader) open() error {
	offset := r.offset
	length := int64(-1)
	if r.end > 0 {
		length = r.end - offset
	}
	opened, err := query(r.ctx, r.store, 0, func(attempt context.Context) (*stoppableBody, error) {
		ctx, stop := context.WithCancel(r.ctx) // the body uses this context for as long as it is read
		defer context.AfterFunc(attempt, stop)()
		var b body
		err := r.withTimeout(stop, func() (err error) {
			b, err = r.store.openBody(ctx, r.key, offset, length)
			return err
		})
		if err != nil {
			stop()
			closeAbandoned(b, nil)
			return nil, err
		}
		return &stoppableBody{b, stop}, nil
	})
	if err == nil {
		r.Close()
		r.size = opened.Size()
		r.body = opened
		r.bodyOffset = offset
	}
	return err
}

// withTimeout runs do. If the store does not respond within the request timeout, it calls stop and returns an error.
func (r *reader) withTimeout(stop func(), do func() error) error {
	timeout := r.store.retry.timeout
	timer := time.AfterFunc(timeout, stop)
	err := do()
	if !timer.Stop() {
		return fmt.Errorf("no data received for %s: %w", timeout, context.DeadlineExceeded)
	}
	return err
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (n int, err error) {
	for r.offset < r.size {
		if r.bodyOffset != r.offset {
			if err := r.open(); err != nil {
				return 0, r.store.wrapError("read", r.key, err)
			}
		}
		err := r.withTimeout(r.body.stop, func() (err error) { n, err = r.body.Read(p); return err })
		r.offset += int64(n)
		r.bodyOffset = r.offset
		if err != nil {
			r.bodyOffset = -1
		}
		if err == nil || n > 0 {
			r.failures = 0
			return n, nil
		}
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		r.failures++
		if r.failures >= r.store.retry.attempts || !isTransient(err) {
			return 0, r.store.wrapError("read", r.key, err)
		}
	}
	return 0, io.EOF
}

// Seek implements io.Seeker.
func (r *reader) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += r.offset
	case io.SeekEnd:
		offset += r.size
	}
	if offset < 0 {
		return r.offset, fmt.Errorf("seek in %s: negative offset %d", r.key, offset)
	}
	r.offset = offset
	return offset, nil
}

// Close implements io.Closer.
func (r *reader) Close() error {
	if r.body == nil {
		return nil
	}
	return r.body.Close()
}
