package client

import (
	"context"
	"net/http"
)

// Shares is GPU usage and demand by tenant and tier.
type Shares struct {
	Capacity int           `json:"capacity" jsonschema:"Usable GPUs"`
	Running  int           `json:"running" jsonschema:"GPUs held by gangs"`
	Free     int           `json:"free" jsonschema:"Usable GPUs that no gang holds"`
	Tenants  []TenantShare `json:"tenants" jsonschema:"Sorted by name"`
	Tiers    []TierShare   `json:"tiers" jsonschema:"Highest priority first"`

	Organizations []TenantShare `json:"organizations,omitempty" jsonschema:"Totals of the configured organizations, sorted by name"`

	Goodput       float64 `json:"goodput,omitempty" jsonschema:"GPU time that gangs spend running, less work that must be repeated, as a share of all usable GPU time"`
	GoodputMillis int64   `json:"goodput_window_ms,omitempty" jsonschema:"Period that goodput covers, at most an hour"`

	Activity GPUActivity `json:"activity,omitzero" jsonschema:"Current use of all allocated GPUs; hidden from tenants"`

	Parking *ParkingSummary `json:"parking,omitempty" jsonschema:"Models in host RAM. Absent if no lane can switch models; hidden from tenants"`
}

// TenantShare is the usage, demand and fair share of one tenant or organization.
type TenantShare struct {
	Name       string  `json:"name" jsonschema:"Name of the tenant or organization"`
	Weight     float64 `json:"weight" jsonschema:"Fair-share weight"`
	Guaranteed int     `json:"guaranteed,omitempty" jsonschema:"Guaranteed GPUs"`
	MaxGPUs    int     `json:"max_gpus,omitempty" jsonschema:"GPU quota"`
	Running    int     `json:"running" jsonschema:"GPUs in use"`
	Waiting    int     `json:"waiting" jsonschema:"Pending gangs, excluding held ones"`
	Wanted     int     `json:"wanted" jsonschema:"GPUs requested by those gangs"`
	Entitled   float64 `json:"entitled" jsonschema:"Weighted max-min fair share in GPUs"`
	Past       float64 `json:"past" jsonschema:"Decayed past usage in GPUs"`
	GPUMillis  int64   `json:"gpu_ms" jsonschema:"Total GPU time charged"`

	Activity GPUActivity `json:"activity,omitzero" jsonschema:"Current use of the tenant's GPUs; absent for an organization"`

	Organization string `json:"organization,omitempty" jsonschema:"The tenant's organization, if it has one"`
}

// TierShare is one tier's usage, demand and queue times.
type TierShare struct {
	Name             string  `json:"name" jsonschema:"Tier name"`
	Priority         int     `json:"priority" jsonschema:"Higher tiers are scheduled first"`
	MinShare         float64 `json:"min_share,omitempty" jsonschema:"Minimum fraction of the cluster"`
	CreditGPUSeconds float64 `json:"credit_gpu_s,omitempty" jsonschema:"Unused min_share accumulated"`
	Running          int     `json:"running" jsonschema:"GPUs in use"`
	Waiting          int     `json:"waiting" jsonschema:"Pending gangs"`
	Wanted           int     `json:"wanted" jsonschema:"GPUs requested by those gangs"`
	OldestMillis     int64   `json:"oldest_ms,omitempty" jsonschema:"Queue time of the oldest pending gang"`
	Starts           int     `json:"starts,omitempty" jsonschema:"Number of recent starts sampled"`
	MedianMillis     int64   `json:"median_wait_ms,omitempty" jsonschema:"Median queue time of the sample"`
	TargetMillis     int64   `json:"target_wait_ms,omitempty" jsonschema:"Target time from acceptance to the first step"`
	FirstSteps       int     `json:"first_steps,omitempty" jsonschema:"Number of recent first steps sampled"`
	Met              int     `json:"met,omitempty" jsonschema:"Sampled first steps that met the target"`
	Attempts         int     `json:"attempts,omitempty" jsonschema:"Number of recent attempts sampled, including restarts"`
	WarmAttempts     int     `json:"warm_attempts,omitempty" jsonschema:"Sampled attempts that started on warm lanes only"`
	FirstStepMillis  int64   `json:"median_first_step_ms,omitempty" jsonschema:"Recent median time from acceptance to the first step"`
}

// Shares returns usage by organization, tenant and tier. A tenant token sees only its own
// tenant and organization.
func (c *Client) Shares(ctx context.Context) (Shares, error) {
	return call[Shares](ctx, c, http.MethodGet, "/v1/shares", nil)
}
