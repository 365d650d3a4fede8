package client

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// importOutage is for how long in total requests may fail before an import makes new progress.
const importOutage = 30 * time.Second

// ImageImport is the progress of an unfinished import of a container image.
type ImageImport struct {
	Name       string `json:"name" jsonschema:"Name that it will have in the registry"`
	Image      string `json:"image" jsonschema:"OCI reference"`
	Bytes      int64  `json:"bytes" jsonschema:"Bytes downloaded, including layers that were already stored"`
	TotalBytes int64  `json:"total_bytes" jsonschema:"Size of the compressed layers"`
	Queued     bool   `json:"queued,omitempty" jsonschema:"It waits for other imports"`
}

// AwaitingImports returns a client whose Submit, SubmitFile, Rerun and PullImage wait for images to be
// imported, also across a failover, instead of failing with CodeConverting. They call progress about
// once a second, with the zero value if the agent is too old to report any.
func (c *Client) AwaitingImports(progress func(ImageImport)) *Client {
	waiting := *c
	waiting.onImport = progress
	return &waiting
}

func (c *Client) awaits(err error) bool { return c.onImport != nil && ErrorCode(err) == CodeConverting }

// fetchAfterImports is fetchIdempotent for a request that may need an image.
func fetchAfterImports[T any](ctx context.Context, c *Client, req request) (T, error) {
	sent := time.Now()
	out, err := fetchIdempotent[T](ctx, c, req)
	if !c.awaits(err) {
		return out, err
	}
	once := *c
	once.retryTimeout = -1
	req.newKey = false
	var outage time.Duration
	var unknown error // a later error would suggest that the request had no effect
	for furthest := map[string]int64{}; ; {
		switch e, answered := errors.AsType[*Error](err); {
		case c.awaits(err):
			p := *cmp.Or(e.Import, new(ImageImport))
			c.onImport(p)
			if p.Bytes > furthest[p.Image] { // an import that keeps failing starts again
				furthest[p.Image] = p.Bytes
				outage = 0
				unknown = nil
			}
		case outcomeUnknown(err):
			unknown = err
			fallthrough
		case answered && e.safeToRetry(), errors.As(err, new(*ConnectionError)):
			if outage >= max(importOutage, c.retryTimeout) {
				return out, cmp.Or(unknown, err)
			}
			outage += max(resubmitInterval, time.Since(sent))
		default:
			return out, err
		}
		select {
		case <-ctx.Done():
			return out, ctx.Err()
		case <-time.After(resubmitInterval - time.Since(sent)): // no delay if the leader has held the request
		}
		sent = time.Now()
		out, err = fetch[T](ctx, &once, req)
	}
}
