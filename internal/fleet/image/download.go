package image

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

// A download counts its attempts and denials from zero after each chunk, so that it continues for as long as it makes progress.
const (
	chunkBytes  = 1 << 20
	maxAttempts = 10
	// maxDenials limits the requests that the registry rejects or that get no credentials. It is more than 1, because
	// a token or signed URL can expire, and a credential helper can fail briefly.
	maxDenials = 3
)

// Tests shorten these.
var (
	stallTimeout = time.Minute
	firstBackoff = 250 * time.Millisecond
)

// download copies a blob to w, resuming after failures, and then verifies it.
func (im *Image) download(ctx context.Context, b Blob, w io.Writer) error {
	hash := sha256.New()
	transfer := &transfer{image: im, blob: b, dst: io.MultiWriter(hash, w)}
	delay := retry.Exponential(firstBackoff, 30*time.Second)
	attempts := 0
	denials := 0
	for transfer.offset < b.Bytes {
		chunk := transfer.offset / chunkBytes
		err := transfer.attempt(ctx)
		if fatalErr := cmp.Or(transfer.writeErr, ctx.Err()); fatalErr != nil {
			return fatalErr
		} else if err == nil {
			break
		}
		if transfer.offset/chunkBytes > chunk {
			attempts = 0
			denials = 0
			delay.Reset()
		}
		cause := im.pullError(err)
		denied := httpStatusOf(err) != 0 && !errors.Is(cause, ErrUnavailable)
		if denied || errors.As(err, new(*CredentialsError)) {
			denials++
		}
		if denials == maxDenials || errors.As(err, new(*gang.RefusedError)) {
			return cause
		}
		attempts++
		if attempts == maxAttempts || retry.Sleep(ctx, delay.NextBackOff()) != nil {
			return fmt.Errorf("download blob %.12s: %v (%d attempts)", b.SHA256, cause, attempts)
		}
		im.session = nil
	}
	if hex.EncodeToString(hash.Sum(nil)) != b.SHA256 {
		return fmt.Errorf("%w: blob %.12s does not match the digest and size in its manifest", ErrUnverified, b.SHA256)
	}
	return nil
}

// transfer is the state of a download between its requests.
type transfer struct {
	image    *Image
	blob     Blob
	dst      io.Writer
	offset   int64
	writeErr error
}

// attempt requests the rest of the blob, and copies as much as arrives.
func (t *transfer) attempt(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(stallTimeout, func() { cancel(fmt.Errorf("the download stalled: %w", context.DeadlineExceeded)) })
	defer stall.Stop()
	response, err := t.request(ctx)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	defer response.Body.Close()
	if err := transport.CheckError(response, http.StatusOK, http.StatusPartialContent); err != nil {
		return err
	}
	var position int64 // a server that ignores Range starts at 0
	if response.StatusCode == http.StatusPartialContent {
		if _, err := fmt.Sscanf(response.Header.Get("Content-Range"), "bytes %d-", &position); err != nil || position < 0 || position > t.offset {
			return errors.New("the response has the wrong Content-Range")
		}
	}
	for chunk := make([]byte, min(chunkBytes, t.blob.Bytes)); t.offset < t.blob.Bytes && t.writeErr == nil; {
		stall.Reset(stallTimeout)
		n, err := io.ReadFull(response.Body, chunk[:min(chunkBytes, t.blob.Bytes-position)])
		stall.Stop() // a slow writer is not the registry's fault
		if end := position + int64(n); end > t.offset {
			_, t.writeErr = t.dst.Write(chunk[t.offset-position : n])
			t.offset = end
		}
		position += int64(n)
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
	return nil
}

func (t *transfer) request(ctx context.Context) (*http.Response, error) {
	im := t.image
	url := fmt.Sprintf("%s://%s/v2/%s/blobs/sha256:%s", im.repo.Scheme(), im.repo.RegistryStr(), im.repo.RepositoryStr(), t.blob.SHA256)
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err == nil && im.session == nil {
		err = im.login(ctx)
	}
	if err != nil {
		return nil, err
	}
	r.Header.Set("Accept-Encoding", "identity") // offsets refer to the stored bytes
	if t.offset > 0 {
		r.Header.Set("Range", fmt.Sprintf("bytes=%d-", t.offset))
	}
	return (&http.Client{Transport: im.session}).Do(r)
}
