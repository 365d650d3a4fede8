package blob

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/feature/s3/transfermanager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	gocloud "gocloud.dev/blob"
	"gocloud.dev/gcerrors"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

const (
	// uploadRequests limits the concurrent requests that carry content, across all uploads in a process.
	uploadRequests = 64
	// drainBytes is how much of an upload may wait in sockets and proxies after it has been read.
	drainBytes = 64 << 20
	// assemblySpeedup is how many times faster than slowestBytesPerSecond a server must join the parts of an upload.
	assemblySpeedup = 16
	// abortTimeout is how long a canceled request gets to clean up. It is short because a canceled gang waits for it.
	abortTimeout = 500 * time.Millisecond
)

var uploadSlots = semaphore.NewWeighted(uploadRequests)

// errUploadLost is wrapped if a multipart upload cannot continue, but a new one may succeed.
var errUploadLost = errors.New("the server dropped the multipart upload")

// s3Upload sends one object straight from its source. The SDK's transfer manager would copy
// each part into memory, and discard all parts when one fails.
type s3Upload struct {
	store   *Store
	client  *s3.Client
	key     string
	content *source
	object  *transfermanager.UploadObjectInput
}

func (u *s3Upload) run(ctx context.Context, contentType string) error {
	if err := u.captureRequest(ctx, contentType); err != nil {
		return err
	}
	send := u.putMultipart
	if len(u.content.sums) == 1 {
		send = u.putSingle
	}
	err := send(ctx)
	for n := 1; errors.Is(err, errUploadLost) && n < u.store.retry.attempts; n++ {
		// The server also reports the upload as missing if it was completed and the response was lost, so look for the object.
		if _, err := u.store.Stat(ctx, u.key); !errors.Is(err, ErrNotFound) {
			return cmp.Or(err, errExists)
		}
		err = send(ctx)
	}
	if errorCode(err) == gcerrors.FailedPrecondition {
		return errExists
	}
	return err
}

// captureRequest sets u.object to the request that s3blob would make, which includes the URL's prefix and encryption settings.
func (u *s3Upload) captureRequest(ctx context.Context, contentType string) error {
	if contentType == "" {
		head := make([]byte, 512)
		n, _ := u.content.part(0).Read(head) // the upload reports errors
		contentType = http.DetectContentType(head[:n])
	}
	_, err := u.store.bucket.NewWriter(ctx, u.key, &gocloud.WriterOptions{ContentType: contentType, IfNotExist: true,
		BeforeWrite: func(as func(any) bool) error {
			as(&u.object)
			return errors.ErrUnsupported // so that no writer is created
		}})
	if u.object == nil {
		return err
	}
	return nil
}

// checksum returns the CRC of a part, or nil if the URL disables checksums. Without a precomputed CRC, the SDK would
// compute one, and over HTTPS send the part as one chunk with a trailer. MinIO refuses chunks above 16 MiB.
func (u *s3Upload) checksum(index int) *string {
	if u.client.Options().RequestChecksumCalculation == aws.RequestChecksumCalculationWhenRequired {
		return nil
	}
	return &u.content.sums[index].crc32
}

func (u *s3Upload) putSingle(ctx context.Context) error {
	o := u.object
	return u.sendParts(ctx, func(ctx context.Context, _ int, body io.Reader) error {
		_, err := u.client.PutObject(ctx, &s3.PutObjectInput{
			Bucket: o.Bucket, Key: o.Key, ContentType: o.ContentType, IfNoneMatch: o.IfNoneMatch, ChecksumCRC32: u.checksum(0), Body: body,
			ServerSideEncryption: types.ServerSideEncryption(o.ServerSideEncryption), SSEKMSKeyId: o.SSEKMSKeyID,
		})
		return err
	})
}

func (u *s3Upload) putMultipart(ctx context.Context) error {
	s := u.store
	o := u.object
	var algorithm types.ChecksumAlgorithm
	if u.checksum(0) != nil {
		algorithm = types.ChecksumAlgorithmCrc32
	}
	var created *s3.CreateMultipartUploadOutput
	err := s.mutate(ctx, s.retry.timeout, func(ctx context.Context) (err error) {
		created, err = u.client.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{
			Bucket: o.Bucket, Key: o.Key, ContentType: o.ContentType, ChecksumAlgorithm: algorithm,
			ServerSideEncryption: types.ServerSideEncryption(o.ServerSideEncryption), SSEKMSKeyId: o.SSEKMSKeyID,
		})
		return err
	})
	if err != nil {
		return err
	}
	parts := make([]types.CompletedPart, len(u.content.sums))
	err = u.sendParts(ctx, func(ctx context.Context, i int, body io.Reader) error {
		number := aws.Int32(int32(i + 1))
		sent, err := u.client.UploadPart(ctx, &s3.UploadPartInput{
			Bucket: o.Bucket, Key: o.Key, UploadId: created.UploadId, PartNumber: number, ChecksumCRC32: u.checksum(i), Body: body,
		})
		if err == nil {
			parts[i] = types.CompletedPart{PartNumber: number, ETag: sent.ETag, ChecksumCRC32: sent.ChecksumCRC32}
		}
		return markLost(err)
	})
	if err == nil {
		err = s.mutate(ctx, s.retry.transferTimeout(u.content.size/assemblySpeedup), func(ctx context.Context) error {
			_, err := u.client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
				Bucket: o.Bucket, Key: o.Key, UploadId: created.UploadId, IfNoneMatch: o.IfNoneMatch,
				MultipartUpload: &types.CompletedMultipartUpload{Parts: parts},
			})
			return markLost(err)
		})
	}
	if err != nil {
		u.abort(ctx, created.UploadId)
	}
	return err
}

// markLost stops the retries of a request that cannot succeed within its multipart upload.
func markLost(err error) error {
	switch s3Code(err) {
	case "NoSuchUpload", "InvalidPart", "ConditionalRequestConflict":
		return permanent(fmt.Errorf("%w: %w", errUploadLost, err))
	}
	return err
}

// abort deletes the parts. On failure they are left to the bucket's lifecycle rule.
func (u *s3Upload) abort(ctx context.Context, id *string) {
	detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), u.store.retry.timeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(abortTimeout, cancel) })()
	_, _ = u.client.AbortMultipartUpload(detached, &s3.AbortMultipartUploadInput{Bucket: u.object.Bucket, Key: u.object.Key, UploadId: id})
}

type partRequest func(ctx context.Context, index int, body io.Reader) error

// sendParts makes a request for each part, and retries each separately. An upload waits for one slot at a time, so
// uploads take turns. A part keeps its slot while it backs off, so a server that responds with SlowDown gets fewer
// requests.
func (u *s3Upload) sendParts(ctx context.Context, request partRequest) error {
	group, ctx := errgroup.WithContext(ctx)
	for i := range u.content.sums {
		if err := uploadSlots.Acquire(ctx, 1); err != nil {
			return cmp.Or(group.Wait(), err)
		}
		group.Go(func() error {
			defer uploadSlots.Release(1)
			return u.store.mutate(ctx, 0, func(ctx context.Context) error { return u.sendPart(ctx, i, request) })
		})
	}
	return group.Wait()
}

// sendPart makes one attempt to send a part. It times out only if no data flows.
func (u *s3Upload) sendPart(ctx context.Context, index int, request partRequest) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := u.store.retry.transferTimeout(min(u.content.size, drainBytes))
	watchdog := time.AfterFunc(timeout, func() {
		cancel(fmt.Errorf("upload made no progress for %s: %w", timeout, context.DeadlineExceeded))
	})
	defer watchdog.Stop()
	part := u.content.part(index)
	metered := Metered(ctx, part)
	read := func(p []byte) (int, error) {
		n, err := metered.Read(p)
		if err != nil && err != io.EOF {
			cancel(permanent(err)) // cancel the request, or the S3 client would retry it as a network error
		}
		watchdog.Reset(timeout)
		return n, err
	}
	body := struct {
		io.Reader
		io.Seeker
	}{readerFunc(read), part}
	if err := request(ctx, index, body); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}
