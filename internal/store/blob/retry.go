package blob

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	retrying "github.com/cenkalti/backoff/v5"
	"gocloud.dev/gcerrors"

	"github.com/gangd/gangd/internal/retry"
)

// backoff bounds the retries of one call.
type backoff struct {
	attempts     int
	first, limit time.Duration
	// patience bounds one attempt of a request that carries little data.
	patience time.Duration
}

// defaultBackoff waits 1.4 s in all. An S3 client makes up to three requests of
// each attempt by itself.
var defaultBackoff = backoff{attempts: 4, first: 200 * time.Millisecond, limit: 2 * time.Second, patience: 15 * time.Second}

// do calls try until it succeeds, fails for good, or the attempts are spent.
// Each attempt ends after timeout; 0 sets none.
func (b backoff) do(ctx context.Context, timeout time.Duration, try func(context.Context) error) error {
	if o, ok := ctx.Value(outageKey{}).(*outage); ok {
		return o.do(ctx, b.first, func() error { return attempt(ctx, timeout, try) })
	}
	var last error // says more than the context's error, which Retry would return
	_, _ = retrying.Retry(ctx, func() (struct{}, error) {
		if last = attempt(ctx, timeout, try); last != nil && !transient(last) {
			return struct{}{}, retrying.Permanent(last)
		}
		return struct{}{}, last
	}, retrying.WithBackOff(retry.Exponential(b.first, b.limit)), retrying.WithMaxTries(uint(b.attempts)), retrying.WithMaxElapsedTime(0))
	return last
}

func attempt(ctx context.Context, timeout time.Duration, try func(context.Context) error) error {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	return try(ctx)
}

// transient reports whether the same call may succeed a little later. Object
// stores answer so with 5xx, with 409 to conditional writes that meet, and
// with broken connections, all of which gocloud calls unknown.
func transient(err error) bool {
	var never permanentError
	switch {
	case errors.As(err, &never), errors.Is(err, errExists), errors.Is(err, ErrDamaged), errors.Is(err, ErrWrongStore):
		return false
	}
	var path *fs.PathError
	var link *os.LinkError
	if errors.As(err, &path) || errors.As(err, &link) {
		return false // of a directory, whose faults last
	}
	switch gcerrors.Code(err) {
	case gcerrors.Unknown, gcerrors.Internal, gcerrors.ResourceExhausted, gcerrors.DeadlineExceeded:
		return true
	}
	return false
}

// permanentError keeps an error from being retried.
type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

func permanent(err error) error { return permanentError{err} }
