package client

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"time"
)

// TraceJob is a finished gang as a job for the simulator.
type TraceJob struct {
	ID       string `json:"id"`
	Accepted int64  `json:"accepted"`
	GPUs     int    `json:"gpus"`
	// RunMillis excludes the run time that preemptions made the gang repeat.
	RunMillis int64 `json:"run_ms"`
	// EstimateMillis is the owner's estimate, or 0.
	EstimateMillis int64  `json:"estimate_ms,omitempty"`
	Tenant         string `json:"tenant"`
	Tier           string `json:"tier"`
	Model          string `json:"model"`
	// LoadMillis is the model's learned or configured load time, or nil if it is unknown.
	LoadMillis *int64 `json:"load_ms,omitempty"`
}

// Trace streams the gangs that ran and finished in the range, archived ones included, in no
// particular order. Period and By must be empty. An error means that the trace is incomplete.
func (c *Client) Trace(ctx context.Context, q GPUUsageQuery) iter.Seq2[TraceJob, error] {
	return func(yield func(TraceJob, error) bool) {
		resp, err := c.open(ctx, request{method: http.MethodGet, path: q.path("/v1/usage/trace")})
		if err != nil {
			yield(TraceJob{}, err)
			return
		}
		defer resp.Body.Close()
		for lines := json.NewDecoder(resp.Body); err == nil; {
			var job TraceJob
			err = lines.Decode(&job)
			if err == nil && !yield(job, nil) {
				return
			}
		}
		if err != io.EOF {
			yield(TraceJob{}, fmt.Errorf("the trace is incomplete (see the leader's log): %w", err))
		}
	}
}

// History opens the input of gangd whatif: the cluster's nodes and policy, and all its gangs since start, as JSON
// lines. The format may change between releases. A tenant token is not sufficient. The caller closes the stream.
func (c *Client) History(ctx context.Context, start time.Time) (io.ReadCloser, error) {
	query := url.Values{"start": {start.UTC().Format(time.RFC3339Nano)}}
	resp, err := c.open(ctx, request{method: http.MethodGet, path: withQuery("/v1/usage/history", query)})
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}
