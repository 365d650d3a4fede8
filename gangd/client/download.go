package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"strings"
	"time"
)

// ErrChecksum means that a download does not match its SHA-256.
var ErrChecksum = errors.New("checksum mismatch")

var errDownloadIdle = fmt.Errorf("no data received for %s", maxIdle)

// unknownSize makes a download take its size and its SHA-256 from the first response.
const unknownSize = -1

// downloadObject copies the stored bytes at path to w, and verifies them. After an interruption, it requests the
// remaining bytes. It gives up if an outage lasts for outageTimeout and no further byte arrives.
func (c *Client) downloadObject(ctx context.Context, path string, size int64, wantSHA256 string, w io.Writer) error {
	return c.newTransfer(path, size, wantSHA256, w).run(ctx)
}

// transfer is one download, across any number of connections.
type transfer struct {
	client     *Client
	path       string
	size       int64
	wantSHA256 string
	dest       io.Writer

	// offset is the number of bytes that have been downloaded and added to sum.
	offset   int64
	sum      hash.Hash
	writeErr error
}

func (c *Client) newTransfer(path string, size int64, wantSHA256 string, w io.Writer) *transfer {
	return &transfer{client: c, path: path, size: size, wantSHA256: wantSHA256, dest: w, sum: sha256.New()}
}

// skip hashes the start of the object, which the destination already holds, so that the download begins after it.
func (t *transfer) skip(start io.Reader) (err error) {
	t.offset, err = io.Copy(t.sum, start)
	return err
}

func (t *transfer) run(ctx context.Context) error {
	o := outage{client: t.client}
	for t.size == unknownSize || t.offset < t.size {
		before := t.offset
		err := t.copyRest(ctx)
		if t.writeErr != nil {
			return t.writeErr
		}
		if err == nil {
			break
		}
		if t.offset > before {
			o = outage{client: t.client}
		}
		if err := o.wait(ctx, err); err != nil {
			return err
		}
	}
	if got := hex.EncodeToString(t.sum.Sum(nil)); got != t.wantSHA256 {
		return fmt.Errorf("%w: got SHA-256 %s, expected %s", ErrChecksum, got, t.wantSHA256)
	}
	return nil
}

// copyRest makes one request for the bytes from t.offset to the end, and copies them to the destination.
func (t *transfer) copyRest(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	resp, err := t.client.send(ctx, request{method: http.MethodGet, path: t.path, offset: t.offset})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if t.size == unknownSize && t.offset == 0 {
		// A compressing proxy marks the ETag as weak, and omits the length.
		t.wantSHA256 = strings.Trim(strings.TrimPrefix(resp.Header.Get("ETag"), "W/"), `"`)
		if resp.ContentLength > 0 {
			t.size = resp.ContentLength
		}
	}

	idle := time.AfterFunc(maxIdle, func() { cancel(errDownloadIdle) })
	defer idle.Stop()
	var body io.Reader = idleTimeoutReader{resp.Body, idle}
	if resp.StatusCode != http.StatusPartialContent { // a proxy may ignore the range
		_, err = io.CopyN(io.Discard, body, t.offset)
	}
	if t.size != unknownSize {
		body = io.LimitReader(body, t.size-t.offset)
	}
	if err == nil {
		_, err = io.CopyBuffer(t, body, make([]byte, t.bufferBytes()))
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// bufferBytes returns the size of the copy buffer. A large object gets a large buffer, which needs fewer system calls.
func (t *transfer) bufferBytes() int64 { return min(max(t.size, 32<<10), 256<<10) }

// Write implements io.Writer.
func (t *transfer) Write(p []byte) (int, error) {
	n, err := t.dest.Write(p)
	t.sum.Write(p[:n])
	t.offset += int64(n)
	t.writeErr = err
	return n, err
}
