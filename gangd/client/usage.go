package client

import (
	"context"
	"net/http"
	"net/url"
)

// Amount is an exact sum of money.
type Amount struct {
	Amount   string `json:"amount" jsonschema:"Decimal number, such as 0.1200"`
	Currency string `json:"currency"`
}

// Estimate is the expected run time and cost of a video.
type Estimate struct {
	Object       string  `json:"object"`
	Model        string  `json:"model"`
	ModelVersion string  `json:"model_version"`
	GPUs         int     `json:"gpus"`
	RunSeconds   float64 `json:"run_seconds" jsonschema:"Expected run time, excluding time in the queue"`
	GPUSeconds   float64 `json:"gpu_seconds"`
	Cost         Amount  `json:"cost"`

	Size    string `json:"size,omitempty" jsonschema:"The size that would be rendered"`
	Seconds string `json:"seconds,omitempty"`
	Frames  int    `json:"num_frames,omitempty"`
	FPS     int    `json:"fps,omitempty"`

	QueuePosition  int    `json:"queue_position,omitempty" jsonschema:"Position that the video would have in the queue, starting at 1"`
	ExpectedStart  int64  `json:"expected_start_at,omitempty" jsonschema:"Unix seconds, if the video were created now"`
	ExpectedEnd    int64  `json:"expected_end_at,omitempty"`
	Reason         string `json:"reason,omitempty" jsonschema:"Why the video would wait, as human-readable text"`
	DeadlineAt     int64  `json:"deadline_at,omitempty" jsonschema:"When the video would expire if it were unfinished"`
	DeadlineAtRisk bool   `json:"deadline_at_risk,omitempty" jsonschema:"The video is not expected to finish before its deadline"`

	IgnoredFields []string `json:"ignored_fields,omitempty" jsonschema:"Unknown request fields"`
}

// Usage is a tenant's video usage: today's (UTC), and by day, newest first.
type Usage struct {
	Object string `json:"object"`
	Tenant string `json:"tenant"`
	UsageDay
	// Budget is the daily limit.
	Budget UsageBudget `json:"budget"`
	Days   []UsageDay  `json:"days"`
}

// UsageDay is the usage of one day.
type UsageDay struct {
	Day        string  `json:"day" jsonschema:"UTC date, such as 2026-12-19"`
	Videos     int     `json:"videos" jsonschema:"Number of successful videos"`
	Others     int     `json:"not_succeeded"`
	GPUSeconds float64 `json:"gpu_seconds"`
	Cost       Amount  `json:"cost"`
}

// UsageBudget limits daily usage. A zero field means no limit.
type UsageBudget struct {
	GPUSeconds int64   `json:"gpu_seconds,omitempty"`
	Cost       *Amount `json:"cost,omitempty"`
}

// EstimateVideo prices a request without creating a video.
func (c *Client) EstimateVideo(ctx context.Context, req VideoRequest) (Estimate, error) {
	body, err := req.body()
	if err != nil {
		return Estimate{}, err
	}
	return call[Estimate](ctx, c, http.MethodPost, "/v1/videos/estimate", body)
}

// Usage returns a tenant's video usage. An empty tenant means the token's own.
func (c *Client) Usage(ctx context.Context, tenant string) (Usage, error) {
	return call[Usage](ctx, c, http.MethodGet, withQuery("/v1/usage", tenantQuery(tenant)), nil)
}

func tenantQuery(tenant string) url.Values {
	query := url.Values{}
	if tenant != "" {
		query.Set("tenant", tenant)
	}
	return query
}
