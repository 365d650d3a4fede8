package blob

import (
	"context"
	"fmt"
	"io"
	"time"
)

// reader reads an object from any offset, and goes on where a connection broke: objects never
// change. Stores end connections of their own accord, such as those of who reads slowly.
type reader struct {
	store *Store
	ctx   context.Context
	key   string
	// size is known once the object was opened.
	size, offset int64
	// end limits the requested range; 0 is the end of the object.
	end int64

	body *stoppableBody
	// at is the offset from which body reads on; -1 where it broke.
	at int64
	// barren counts the connections in a row that broke before they brought anything.
	barren int
}

// stoppableBody has a function that interrupts its reads.
type stoppableBody struct {
	body
	stop context.CancelFunc
}

func (b *stoppableBody) Close() error {
	defer b.stop()
	return b.body.Close()
}

// open has the body begin at the offset.
func (r *reader) open() error {
	offset := r.offset
	length := int64(-1)
	if r.end > 0 {
		length = r.end - offset
	}
	opened, err := query(r.ctx, r.store, 0, func(attempt context.Context) (*stoppableBody, error) {
		ctx, stop := context.WithCancel(r.ctx) // the body needs it for as long as it is read
		defer context.AfterFunc(attempt, stop)()
		var b body
		err := r.inTime(stop, func() (err error) {
			b, err = r.store.openBody(ctx, r.key, offset, length)
			return err
		})
		if err != nil {
			stop()
			discard(b, nil)
			return nil, err
		}
		return &stoppableBody{b, stop}, nil
	})
	if err == nil {
		r.Close()
		r.size = opened.Size()
		r.body = opened
		r.at = offset
	}
	return err
}

// inTime has something done, and stopped where the store is silent for longer than it may be.
func (r *reader) inTime(stop func(), do func() error) error {
	patience := r.store.retry.patience
	late := time.AfterFunc(patience, stop)
	err := do()
	if !late.Stop() {
		return fmt.Errorf("no data received for %s: %w", patience, context.DeadlineExceeded)
	}
	return err
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (n int, err error) {
	for r.offset < r.size {
		if r.at != r.offset {
			if err := r.open(); err != nil {
				return 0, r.store.failed("read", r.key, err)
			}
		}
		err := r.inTime(r.body.stop, func() (err error) { n, err = r.body.Read(p); return err })
		r.offset += int64(n)
		r.at = r.offset
		if err != nil {
			r.at = -1
		}
		if err == nil || n > 0 {
			r.barren = 0
			return n, nil
		}
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		r.barren++
		if r.barren >= r.store.retry.attempts || !transient(err) {
			return 0, r.store.failed("read", r.key, err)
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
