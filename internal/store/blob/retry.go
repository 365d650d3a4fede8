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

// backoff bounds the retries of one call.
type backoff struct {
	attempts     int
	first, limit time.Duration
	// patience bounds one attempt of a request that carries little data.
	patience time.Duration
	// persist is how long retries continue after the first failure, even if the attempts are spent.
	persist time.Duration
}

// defaultBackoff waits 1.4 s in all. An S3 client makes up to three requests of
// each attempt by itself.
var defaultBackoff = backoff{attempts: 4, first: 200 * time.Millisecond, limit: 2 * time.Second, patience: 15 * time.Second}

// Persistent returns a view of the store that retries each request for at least a minute, for
// transfers that are expensive to repeat. S3 answers SlowDown while it scales a prefix. Only the
// original store needs to be closed.
func (s *Store) Persistent() *Store {
	view := *s
	view.retry.persist = time.Minute
	return &view
}

// tolerance is how long a directory may be unresponsive before its requests fail.
func (b backoff) tolerance() time.Duration { return max(b.patience, b.persist) }

// do calls try until it succeeds, fails for good, or the attempts are spent.
func (b backoff) do(ctx context.Context, try func() error) error {
	if o, ok := ctx.Value(outageKey{}).(*outage); ok {
		return o.do(ctx, b.first, try)
	}
	err := try()
	failed := time.Now()
	pauses := retry.Exponential(b.first, b.limit)
	for n := 1; err != nil && transient(err) && (n < b.attempts || time.Since(failed) < b.persist); n++ {
		if retry.Sleep(ctx, pauses.NextBackOff()) != nil {
			break // err says more than the context's error
		}
		err = try()
	}
	return err
}

// transient reports whether the same call may succeed a little later. Object
// stores answer so with 5xx, with 409 to conditional writes that meet, and
// with broken connections, all of which gocloud calls unknown.
func transient(err error) bool {
	var never permanentError
	switch {
	case errors.As(err, &never), errors.Is(err, errExists), errors.Is(err, ErrDamaged), errors.Is(err, ErrWrongStore), errors.Is(err, ErrUnavailable):
		return false
	}
	var path *fs.PathError
	var link *os.LinkError
	if errors.As(err, &path) || errors.As(err, &link) {
		return false // of a directory, whose faults last
	}
	switch errorCode(err) {
	case gcerrors.Unknown, gcerrors.Internal, gcerrors.ResourceExhausted, gcerrors.DeadlineExceeded:
		return true
	}
	return false
}

// errorCode is gcerrors.Code, also for S3 requests that bypass gocloud.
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
	if answer, ok := errors.AsType[smithy.APIError](err); ok {
		return answer.ErrorCode()
	}
	return ""
}

// permanentError keeps an error from being retried.
type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

func permanent(err error) error { return permanentError{err} }
