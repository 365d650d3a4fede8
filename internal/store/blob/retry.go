package blob

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/aws/smithy-go"
	"gocloud.dev/gcerrors"

	"github.com/gangd/gangd/internal/retry"
)

// backoff holds the retry limits and timeouts of one call.
type backoff struct {
	attempts             int
	firstPause, maxPause time.Duration
	// timeout limits one attempt of a request that carries little data.
	timeout time.Duration
	// minRetryTime is how long retries continue after the first failure, even if the attempts are used up.
	minRetryTime time.Duration
}

// defaultBackoff waits 1.4 s in total. The S3 client itself makes up to three requests per attempt.
var defaultBackoff = backoff{attempts: 4, firstPause: 200 * time.Millisecond, maxPause: 2 * time.Second, timeout: 15 * time.Second}

// Persistent returns a view of the store that retries each request for at least a minute, for
// transfers that are expensive to repeat. S3 returns SlowDown while it scales a prefix. Only the
// original store needs to be closed.
func (s *Store) Persistent() *Store {
	view := *s
	view.retry.minRetryTime = time.Minute
	return &view
}

// tolerance returns how long a directory may be unresponsive before its requests fail.
func (b backoff) tolerance() time.Duration { return max(b.timeout, b.minRetryTime) }

// do calls try until it succeeds, fails permanently, or runs out of attempts.
func (b backoff) do(ctx context.Context, try func() error) error {
	if o, ok := ctx.Value(outageKey{}).(*outage); ok {
		return o.do(ctx, b.firstPause, try)
	}
	err := try()
	failed := time.Now()
	pauses := retry.Exponential(b.firstPause, b.maxPause)
	for n := 1; err != nil && isTransient(err) && (n < b.attempts || time.Since(failed) < b.minRetryTime); n++ {
		if retry.Sleep(ctx, pauses.NextBackOff()) != nil {
			break // err is more informative than the context's error
		}
		err = try()
	}
	return err
}

// isTransient reports whether the same call may succeed a little later. The transient errors of an object store are
// 5xx responses, 409 for concurrent conditional writes, and broken connections. gocloud classifies all of them as
// Unknown.
func isTransient(err error) bool {
	var permanentErr permanentError
	switch {
	case errors.As(err, &permanentErr), errors.Is(err, errExists), errors.Is(err, ErrDamaged), errors.Is(err, ErrWrongStore), errors.Is(err, ErrUnavailable):
		return false
	}
	var path *fs.PathError
	var link *os.LinkError
	if errors.As(err, &path) || errors.As(err, &link) {
		return false // file system errors are not transient
	}
	switch errorCode(err) {
	case gcerrors.Unknown, gcerrors.Internal, gcerrors.ResourceExhausted, gcerrors.DeadlineExceeded:
		return true
	}
	return false
}

// errorCode is like gcerrors.Code, but also classifies the errors of S3 requests that bypass gocloud.
func errorCode(err error) gcerrors.ErrorCode {
	switch s3Code(err) {
	case "AccessDenied", "Forbidden":
		return gcerrors.PermissionDenied
	case "NoSuchBucket", "NoSuchKey", "NotFound":
		return gcerrors.NotFound
	case "PreconditionFailed":
		return gcerrors.FailedPrecondition
	}
	return gcerrors.Code(err)
}

// s3Code returns the code of an S3 error response, or "".
func s3Code(err error) string {
	if apiErr, ok := errors.AsType[smithy.APIError](err); ok {
		return apiErr.ErrorCode()
	}
	return ""
}

// permanentError keeps an error from being retried.
type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

func permanent(err error) error { return permanentError{err} }
