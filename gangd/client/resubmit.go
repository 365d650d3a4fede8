package client

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/cenkalti/backoff/v5"
)

const resubmitInterval = time.Second

// NewKeyHeader, with the value "true", declares that a submission is the first with its
// idempotency key. The agent then does not search the archive for the key.
const NewKeyHeader = "Idempotency-Key-New"

// submit sends req with a new idempotency key, and repeats it while its outcome
// is unknown.
func (c *Client) submit(ctx context.Context, req request) (Gangs, error) {
	req.idempotencyKey, req.newKey = rand.Text(), true
	gangs, first := fetch[Gangs](ctx, c, req)
	req.newKey = false
	if !outcomeUnknown(first) || c.retryTimeout < 0 {
		return gangs, first
	}
	once := *c
	once.retryTimeout = -1
	delay := new(backoff.ConstantBackOff)
	return backoff.Retry(ctx, func() (Gangs, error) {
		gangs, err := fetch[Gangs](ctx, &once, req)
		if err == nil {
			return gangs, nil
		}
		delay.Interval = resubmitInterval
		if e, ok := errors.AsType[*Error](err); ok {
			if !e.safeToRetry() && !outcomeUnknown(e) {
				return gangs, backoff.Permanent(err)
			}
			delay.Interval = max(resubmitInterval, e.RetryAfter)
		}
		return gangs, first // a later error would suggest that nothing was submitted
	}, backoff.WithBackOff(delay), backoff.WithMaxElapsedTime(c.retryTimeout))
}

// outcomeUnknown reports whether a request may have reached the leader.
func outcomeUnknown(err error) bool {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.StatusCode == http.StatusBadGateway || e.StatusCode == http.StatusGatewayTimeout
	}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		return e.Op == "read" || e.Op == "write"
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}
