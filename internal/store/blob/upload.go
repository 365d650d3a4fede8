package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/feature/s3/transfermanager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	gocloud "gocloud.dev/blob"
	"gocloud.dev/gcerrors"
	"golang.org/x/sync/semaphore"
)

const (
	maxParts     = 10_000 // S3's limit for one multipart upload
	minPartBytes = 8 << 20
	// uploadBufferBytes bounds the buffers of all uploads of a process. The S3 client holds
	// spareParts in addition to those in flight.
	uploadBufferBytes = 80 << 20
	spareParts        = 3
	// smallUploadBytes is the size up to which an upload does not queue behind large ones.
	smallUploadBytes = 1 << 20
	// abortTimeout is short because a cancelled gang waits for it.
	abortTimeout = 500 * time.Millisecond
)

var uploadBuffers = semaphore.NewWeighted(uploadBufferBytes)

// planParts returns the part size and the number of parts in flight for an object.
func planParts(size int64) (partBytes, concurrency int64) {
	partBytes = max(minPartBytes, size/maxParts+1)
	return partBytes, max(2, uploadBufferBytes/partBytes-spareParts)
}

// upload makes one attempt to create an object. It may take any time while data flows.
func (s *Store) upload(ctx context.Context, key string, content io.Reader, size int64, contentType string) error {
	partBytes, concurrency := planParts(size)
	bufferBytes := (concurrency + spareParts) * partBytes
	if _, buffered := s.creator.(bucketCreator); buffered && size > smallUploadBytes {
		weight := int64(uploadBufferBytes)
		if size < 2*minPartBytes { // the client sends these in one request, from a buffer that it grows
			weight = 2 * size
		}
		if err := uploadBuffers.Acquire(ctx, weight); err != nil {
			return err
		}
		defer uploadBuffers.Release(weight)
	}
	// The client stops reading while its buffers are full, so allow time to drain them.
	timeout := s.retry.transfer(min(size, bufferBytes))
	stalled := fmt.Errorf("upload made no progress for %s: %w", timeout, context.DeadlineExceeded)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(timeout, func() { cancel(stalled) })
	defer watchdog.Stop()
	afterRead := func(end bool) error {
		defer watchdog.Reset(timeout)
		if !end {
			return nil
		}
		watchdog.Stop()
		return awaitGate(ctx)
	}
	err := s.creator.create(ctx, key, uploadBody{Metered(ctx, content), size, afterRead}, contentType)
	if err != nil && errors.Is(context.Cause(ctx), stalled) {
		return stalled
	}
	return err
}

// uploadBody is content of a known size.
type uploadBody struct {
	source    io.Reader
	size      int64
	afterRead func(end bool) error
}

func (b uploadBody) Read(p []byte) (int, error) {
	n, err := b.source.Read(p)
	if refused := b.afterRead(err == io.EOF); refused != nil {
		return n, refused
	}
	return n, err
}

// bucketCreator relies on the conditional writes of an object store.
type bucketCreator struct{ bucket *gocloud.Bucket }

func (c bucketCreator) create(ctx context.Context, key string, content io.Reader, contentType string) error {
	var request *transfermanager.UploadObjectInput // stays nil unless the store is S3
	options := &gocloud.WriterOptions{ContentType: contentType, IfNotExist: true, BeforeWrite: func(as func(any) bool) error {
		as(&request)
		return nil
	}}
	if body, ok := content.(uploadBody); ok {
		partBytes, concurrency := planParts(body.size)
		options.BufferSize, options.MaxConcurrency = int(partBytes), int(concurrency)
	}
	// A writer whose context has ended before Close writes nothing.
	ctx, abandon := context.WithCancel(ctx)
	defer abandon()
	w, err := c.bucket.NewWriter(ctx, key, options)
	if err != nil {
		return err
	}
	if _, err = io.Copy(w, content); err != nil {
		abandon()
	}
	err = errors.Join(err, w.Close())
	if gcerrors.Code(err) == gcerrors.FailedPrecondition {
		return errExists
	}
	if ctx.Err() != nil {
		c.abortMultipart(ctx, request, err)
	}
	return err
}

// abortMultipart deletes the parts of a cancelled upload. The S3 client tries that with the
// cancelled context, which cannot succeed.
func (c bucketCreator) abortMultipart(ctx context.Context, request *transfermanager.UploadObjectInput, cause error) {
	var failed transfermanager.MultipartUploadError
	var client *s3.Client
	if request == nil || !errors.As(cause, &failed) || !c.bucket.As(&client) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	// On failure the parts are left to the bucket's lifecycle rule.
	_, _ = client.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{Bucket: request.Bucket, Key: request.Key, UploadId: aws.String(failed.UploadID())})
}
