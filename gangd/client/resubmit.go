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

// submit sends req with a new idempotency key.
func (c *Client) submit(ctx context.Context, req request) (Gangs, error) {
	req.idempotencyKey = rand.Text()
	req.newKey = true
	return fetchAfterImports[Gangs](ctx, c, req)
}

// postIdempotent is like call, for a POST request that is safe to repeat.
func postIdempotent[T any](ctx context.Context, c *Client, path string, body any) (out T, err error) {
	req, err := jsonRequest(http.MethodPost, path, body)
	if err != nil {
		return out, err
	}
	return fetchIdempotent[T](ctx, c, req)
}

// fetchIdempotent is like fetch, but repeats req while its outcome is unknown or the agent is restarting.
func fetchIdempotent[T any](ctx context.Context, c *Client, req request) (T, error) {
	out, firstErr := fetch[T](ctx, c, req)
	req.newKey = false
	restarting := errors.As(firstErr, new(*ConnectionError)) && c.isOutage(firstErr)
	if !outcomeUnknown(firstErr) && !restarting || c.retryTimeout < 0 {
		return out, firstErr
	}
	noRetries := *c
	noRetries.retryTimeout = -1
	delay := new(backoff.ConstantBackOff)
	return backoff.Retry(ctx, func() (T, error) {
		out, err := fetch[T](ctx, &noRetries, req)
		if err == nil {
			return out, nil
		}
		delay.Interval = resubmitInterval
		if e, ok := errors.AsType[*Error](err); ok {
			if !e.safeToRetry() && !outcomeUnknown(e) || c.awaitsImport(e) {
				return out, backoff.Permanent(err)
			}
			delay.Interval = max(resubmitInterval, e.RetryAfter)
		}
		return out, firstErr // a later error would wrongly suggest that the request had no effect
	}, backoff.WithBackOff(delay), backoff.WithMaxElapsedTime(c.outageTimeout()))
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
