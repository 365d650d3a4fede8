package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"
)

// maxDiscardBytes is the longest gap that a partReader reads and discards. A longer one is worth a new request.
const maxDiscardBytes = 1 << 20

// OpenOutputPart returns a reader for a part of a listing, which downloads only the ranges that are read. It continues
// after an interruption. Unlike DownloadOutputPart, it cannot verify the part's checksum.
func (c *Client) OpenOutputPart(ctx context.Context, id string, p OutputPart) io.ReadSeekCloser {
	r := &partReader{ctx: ctx, client: c, path: withQuery(gangPath(id)+"/output/content", url.Values{"key": {p.Key}})}
	return struct {
		io.ReadSeeker
		io.Closer
	}{io.NewSectionReader(r, 0, p.Bytes), r}
}

// partReader reads ranges of a stored object. It keeps its last response open, so it is not safe for concurrent use.
type partReader struct {
	ctx    context.Context
	client *Client
	path   string

	// body is the open response, or nil. Its next byte is at offset, and closeBody releases it.
	body      io.Reader
	offset    int64
	closeBody func()
}

// ReadAt implements io.ReaderAt for ranges within the object.
func (r *partReader) ReadAt(p []byte, offset int64) (int, error) {
	return retryIdempotent(r.ctx, r.client, func() (int, error) {
		if err := r.readFull(p, offset); err != nil {
			r.Close()
			return 0, err
		}
		return len(p), nil
	})
}

func (r *partReader) readFull(p []byte, offset int64) error {
	if r.body == nil || offset < r.offset || offset > r.offset+maxDiscardBytes {
		if err := r.open(offset); err != nil {
			return err
		}
	}
	_, err := io.CopyN(io.Discard, r.body, offset-r.offset)
	if err == nil {
		_, err = io.ReadFull(r.body, p)
	}
	r.offset = offset + int64(len(p))
	if errors.Is(err, io.EOF) { // the object has more bytes
		return io.ErrUnexpectedEOF
	}
	return err
}

// open replaces the open response by one that starts at or before offset.
func (r *partReader) open(offset int64) error {
	r.Close()
	ctx, cancel := context.WithCancelCause(r.ctx)
	resp, err := r.client.send(ctx, request{method: http.MethodGet, path: r.path, offset: offset})
	if err != nil {
		cancel(nil)
		return err
	}
	idle := time.AfterFunc(maxIdle, func() { cancel(errDownloadIdle) })
	r.body = idleTimeoutReader{resp.Body, idle}
	r.offset = offset
	if resp.StatusCode != http.StatusPartialContent { // a proxy may ignore the range
		r.offset = 0
	}
	r.closeBody = func() {
		idle.Stop()
		resp.Body.Close()
		cancel(nil)
	}
	return nil
}

// Close releases the open response, if there is one.
func (r *partReader) Close() error {
	if r.body != nil {
		r.closeBody()
		r.body = nil
	}
	return nil
}
