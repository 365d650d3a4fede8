package client

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// maxImportOutage limits the total time for which requests may fail while the client waits for an import. The count
// restarts whenever the import makes new progress.
const maxImportOutage = 30 * time.Second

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

// awaitsImport reports whether err means that an image is being imported, and the client is configured to wait for that.
func (c *Client) awaitsImport(err error) bool {
	return c.onImport != nil && ErrorCode(err) == CodeConverting
}

// fetchAfterImports is like fetchIdempotent, for a request that may need an image. If the client comes from
// AwaitingImports, it repeats the request until the import has ended.
func fetchAfterImports[T any](ctx context.Context, c *Client, req request) (T, error) {
	sent := time.Now()
	out, err := fetchIdempotent[T](ctx, c, req)
	if !c.awaitsImport(err) {
		return out, err
	}
	noRetries := *c
	noRetries.retryTimeout = -1
	req.newKey = false
	var outageSoFar time.Duration
	var unknownOutcomeErr error // preferred to a later error, which would suggest that the request had no effect
	for maxBytesByImage := map[string]int64{}; ; {
		switch e, answered := errors.AsType[*Error](err); {
		case c.awaitsImport(err):
			progress := *cmp.Or(e.Import, new(ImageImport))
			c.onImport(progress)
			if progress.Bytes > maxBytesByImage[progress.Image] { // a failing import restarts from 0, so only a new maximum is progress
				maxBytesByImage[progress.Image] = progress.Bytes
				outageSoFar = 0
				unknownOutcomeErr = nil
			}
		case outcomeUnknown(err):
			unknownOutcomeErr = err
			fallthrough
		case answered && e.safeToRetry(), errors.As(err, new(*ConnectionError)):
			if outageSoFar >= max(maxImportOutage, c.retryTimeout) {
				return out, cmp.Or(unknownOutcomeErr, err)
			}
			outageSoFar += max(resubmitInterval, time.Since(sent))
		default:
			return out, err
		}
		select {
		case <-ctx.Done():
			return out, ctx.Err()
		case <-time.After(resubmitInterval - time.Since(sent)): // no delay if the leader took that long to respond
		}
		sent = time.Now()
		out, err = fetch[T](ctx, &noRetries, req)
	}
}
