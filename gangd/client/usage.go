package client

import (
	"context"
	"net/http"
	"net/url"
)

// Amount is an exact sum of money.
type Amount struct {
	Amount   string `json:"amount" jsonschema:"Decimal number, such as 0.1200"`
	Currency string `json:"currency" jsonschema:"Currency code, such as USD"`
}

// Estimate is the expected run time and cost of a video.
type Estimate struct {
	Object       string  `json:"object" jsonschema:"Always video.estimate"`
	Model        string  `json:"model" jsonschema:"Requested model or alias"`
	ModelVersion string  `json:"model_version" jsonschema:"Model that the name resolves to"`
	GPUs         int     `json:"gpus" jsonschema:"Number of GPUs"`
	RunSeconds   float64 `json:"run_seconds" jsonschema:"Expected run time, excluding time in the queue"`
	GPUSeconds   float64 `json:"gpu_seconds" jsonschema:"Expected GPU time"`
	Cost         Amount  `json:"cost" jsonschema:"Price of the video"`

	Size    string `json:"size,omitempty" jsonschema:"The size that would be rendered"`
	Seconds string `json:"seconds,omitempty" jsonschema:"Duration in seconds"`
	Frames  int    `json:"num_frames,omitempty" jsonschema:"Number of frames"`
	FPS     int    `json:"fps,omitempty" jsonschema:"Frames per second"`

	QueuePosition  int    `json:"queue_position,omitempty" jsonschema:"Position that the video would have in the queue, starting at 1"`
	ExpectedStart  int64  `json:"expected_start_at,omitempty" jsonschema:"Unix seconds, if the video were created now"`
	ExpectedEnd    int64  `json:"expected_end_at,omitempty" jsonschema:"When rendering would end, in Unix seconds"`
	ExpectedReady  int64  `json:"expected_ready_at,omitempty" jsonschema:"When the video would be completed, after validation"`
	Reason         string `json:"reason,omitempty" jsonschema:"Why the video would wait, as human-readable text"`
	DeadlineAt     int64  `json:"deadline_at,omitempty" jsonschema:"When the video would expire if it were unfinished"`
	DeadlineAtRisk bool   `json:"deadline_at_risk,omitempty" jsonschema:"The video is not expected to finish before its deadline"`

	IgnoredFields []string `json:"ignored_fields,omitempty" jsonschema:"Unknown request fields"`
}

// Usage is a tenant's video usage. It has the totals for today (UTC), and for each day, newest first.
type Usage struct {
	Object  string `json:"object" jsonschema:"Always usage"`
	Tenant  string `json:"tenant" jsonschema:"Tenant name"`
	Account string `json:"account,omitempty" jsonschema:"Opaque ID that differs between tenants and between clusters, but not between a cluster's agents"`
	UsageDay
	// Budget is the daily limit.
	Budget UsageBudget `json:"budget" jsonschema:"Daily limit"`
	Days   []UsageDay  `json:"days" jsonschema:"Usage by day, newest first. The top-level totals are today's"`
}

// UsageDay is the usage of one day.
type UsageDay struct {
	Day        string  `json:"day" jsonschema:"UTC date, such as 2026-12-19"`
	Videos     int     `json:"videos" jsonschema:"Number of successful videos"`
	Others     int     `json:"not_succeeded" jsonschema:"Number of videos that finished without success"`
	GPUSeconds float64 `json:"gpu_seconds" jsonschema:"GPU time used"`
	Cost       Amount  `json:"cost" jsonschema:"Amount charged"`
}

// UsageBudget limits daily usage. A zero field means no limit.
type UsageBudget struct {
	GPUSeconds int64   `json:"gpu_seconds,omitempty" jsonschema:"GPU time per day; absent if unlimited"`
	Cost       *Amount `json:"cost,omitempty" jsonschema:"Cost per day; absent if unlimited"`
}

// VideoCharges is what tenants were charged for videos. The charges of each day are kept for two months.
type VideoCharges struct {
	Tenants []TenantVideoCharges `json:"tenants" jsonschema:"The tenants that have finished a video, by name"`
	Total   TenantVideoCharges   `json:"total" jsonschema:"Sum of those"`
}

// TenantVideoCharges is one tenant's part of VideoCharges.
type TenantVideoCharges struct {
	Tenant string `json:"tenant,omitempty" jsonschema:"Tenant name"`
	Videos int    `json:"videos" jsonschema:"Number of successful videos"`
	Others int    `json:"not_succeeded" jsonschema:"Number of videos that finished without success"`
	Cost   Amount `json:"cost" jsonschema:"Amount charged"`
}

// EstimateVideo prices a request without creating a video.
func (c *Client) EstimateVideo(ctx context.Context, req VideoRequest) (Estimate, error) {
	body, err := req.body()
	if err != nil {
		return Estimate{}, err
	}
	return postIdempotent[Estimate](ctx, c, "/v1/videos/estimate", body)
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
