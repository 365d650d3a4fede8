package blob

import (
	"context"
	"fmt"
	"io"
	"time"

	gocloud "gocloud.dev/blob"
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

	body *gocloud.Reader
	// at is the offset from which body reads on; -1 where it broke. stop ends it.
	at   int64
	stop context.CancelFunc
	// barren counts the connections in a row that broke before they brought anything.
	barren int
}

// open has the body begin at the offset.
func (r *reader) open() error {
	return r.store.do(r.ctx, 0, func(ctx context.Context) error {
		ctx, stop := context.WithCancel(ctx) // the body needs it for as long as it is read
		var body *gocloud.Reader
		err := r.inTime(stop, func() (err error) {
			length := int64(-1)
			if r.end > 0 {
				length = r.end - r.offset
			}
			body, err = r.store.bucket.NewRangeReader(ctx, r.key, r.offset, length, nil)
			return err
		})
		if err != nil {
			stop()
			if body != nil {
				body.Close()
			}
			return err
		}
		r.Close()
		r.size, r.body, r.at, r.stop = body.Size(), body, r.offset, stop
		return nil
	})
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
		err := r.inTime(r.stop, func() (err error) { n, err = r.body.Read(p); return err })
		r.offset += int64(n)
		if r.at = r.offset; err != nil {
			r.at = -1
		}
		if err == nil || n > 0 {
			r.barren = 0
			return n, nil
		}
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if r.barren++; r.barren >= r.store.retry.attempts || !transient(err) {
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
	defer r.stop()
	return r.body.Close()
}
