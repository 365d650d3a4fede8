package blob

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/aws/smithy-go"
	"gocloud.dev/gcerrors"

	"github.com/gangd/gangd/internal/retry"
)

// outagePause is the longest pause between two attempts during an outage.
const outagePause = 10 * time.Second

type outageKey struct{}

// outage tracks the requests of one context that wait for the store.
type outage struct {
	mu      sync.Mutex
	waiting int
	notify  func(error)
}

// WithOutageWait returns a context whose requests are retried for as long as the store is
// unavailable, until the context ends. notify receives each failure, and nil once no request
// is waiting. Its calls do not overlap.
func WithOutageWait(ctx context.Context, notify func(error)) context.Context {
	return context.WithValue(ctx, outageKey{}, &outage{notify: notify})
}

// do calls try until it succeeds, fails for a reason other than an outage, or ctx ends.
func (o *outage) do(ctx context.Context, firstPause time.Duration, try func() error) error {
	err := try()
	if !isOutage(err) || ctx.Err() != nil {
		return err
	}
	o.update(1, err)
	defer o.update(-1, nil)
	for pauses := retry.Exponential(firstPause, outagePause); retry.Sleep(ctx, pauses.NextBackOff()) == nil; {
		err = try()
		if !isOutage(err) {
			break
		}
		o.update(0, err)
	}
	return err
}

// update adds delta to the number of waiting requests. It reports the cause, or nil once no request is waiting.
func (o *outage) update(delta int, cause error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting += delta
	if cause != nil || o.waiting == 0 {
		o.notify(withoutRequest(cause))
	}
}

// withoutRequest reduces an error of the S3 client to its cause, without request IDs and port numbers.
func withoutRequest(err error) error {
	if !errors.As(err, new(*smithy.OperationError)) {
		return err
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return errors.New("the S3 server does not respond")
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err
}

// transition records that one request's reason for waiting has changed, and returns the new reason. A nil reason
// means that the request is not waiting.
func (o *outage) transition(from, to error) error {
	if from == nil && to != nil {
		o.update(1, to)
	} else if from != nil && to == nil {
		o.update(-1, nil)
	}
	return to
}

// fileSystemOutages are the errors of a shared file system that is unmounted, full or disconnected.
var fileSystemOutages = []error{ErrWrongStore, ErrUnavailable, syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.ESTALE, syscall.ENOTCONN, syscall.ETIMEDOUT}

// isOutage reports whether a request can succeed once the store or its credentials are repaired.
func isOutage(err error) bool {
	return err != nil && (isTransient(err) || errorCode(err) == gcerrors.PermissionDenied ||
		slices.ContainsFunc(fileSystemOutages, func(errno error) bool { return errors.Is(err, errno) }))
}
