package client

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// outageFactor, multiplied by Config.RetryTimeout, is how long the client retries an idempotent request during an
// outage. By default that is one minute, which equals maxOutage.
const outageFactor = 4

func (c *Client) outageTimeout() time.Duration { return outageFactor * c.retryTimeout }

// isOutage reports whether a request that failed with err may succeed once the agent, the leader or the blob store
// has recovered. A failure to connect to an address that has never answered is not an outage, because the address is
// probably wrong.
func (c *Client) isOutage(err error) bool {
	if e, answered := errors.AsType[*Error](err); answered {
		return e.RetryAfter > 0 || e.StatusCode >= http.StatusInternalServerError
	}
	return err != nil && (c.answered.Load() || outcomeUnknown(err))
}

// outage tracks the backoff and the deadline for the retries of one request.
type outage struct {
	client *Client
	// deadline is zero before the first failure.
	deadline time.Time
	delays   backoff.BackOff
}

// wait sleeps until a request that failed with cause should be sent again, and then returns nil. If the request
// should not be retried, wait returns its final error.
func (o *outage) wait(ctx context.Context, cause error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if o.deadline.IsZero() {
		o.deadline = time.Now().Add(o.client.outageTimeout())
		o.delays = &backoff.ExponentialBackOff{InitialInterval: 200 * time.Millisecond, MaxInterval: 2 * time.Second, Multiplier: 2, RandomizationFactor: 0.5}
	}
	delay := o.delays.NextBackOff()
	if e, answered := errors.AsType[*Error](cause); answered {
		delay = max(delay, e.RetryAfter)
	}
	if !o.client.isOutage(cause) || delay > time.Until(o.deadline) {
		return cause
	}
	select {
	case <-time.After(delay):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// retryIdempotent repeats a call throughout an outage, even if an earlier attempt may have taken effect.
func retryIdempotent[T any](ctx context.Context, c *Client, attempt func() (T, error)) (T, error) {
	o := outage{client: c}
	for {
		out, err := attempt()
		if err == nil {
			return out, nil
		}
		if err := o.wait(ctx, err); err != nil {
			return out, err
		}
	}
}

// fetchThroughOutage is like fetch, but retries during an outage. Uploads and downloads use it, because their
// requests are idempotent.
func fetchThroughOutage[T any](ctx context.Context, c *Client, req request) (T, error) {
	return retryIdempotent(ctx, c, func() (T, error) { return fetch[T](ctx, c, req) })
}
