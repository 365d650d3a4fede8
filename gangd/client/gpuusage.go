package client

import (
	"context"
	"net/http"
)

// GPUUsageQuery selects and groups GPU time. Every field is optional.
type GPUUsageQuery struct {
	// From and To are inclusive UTC dates or months, such as 2026-03-14 or 2026-03.
	From, To            string
	Tenant, Tier, Model string
	// Period is day, week, month (the default) or all.
	Period string
	// By lists any of organization, tenant, submitter, tier and model, separated by commas, or is none.
	// The default is tenant,tier,model.
	By string
	// Organization selects the tenants that currently belong to this organization.
	Organization string
}

func (q GPUUsageQuery) path(route string) string {
	return withQuery(route, queryOf(map[string]string{
		"from": q.From, "to": q.To, "tenant": q.Tenant, "tier": q.Tier, "model": q.Model, "period": q.Period, "by": q.By,
		"organization": q.Organization,
	}))
}

// GPUUsage is a report of the GPU time that gangs have held, including those that are still running.
type GPUUsage struct {
	From               int64         `json:"from_ms" jsonschema:"Start of the range that the report covers: a UTC midnight, at most 13 months ago"`
	Until              int64         `json:"until_ms" jsonschema:"End of that range"`
	Rows               []GPUUsageRow `json:"rows" jsonschema:"One row for each period and group"`
	Total              GPUUsageRow   `json:"total" jsonschema:"Sum of all rows"`
	Capacity           *GPUCapacity  `json:"capacity,omitempty" jsonschema:"The cluster's GPU time. Absent for a tenant's token, with a filter other than the range, and if none was recorded in the range"`
	UnchargedGPUMillis int64         `json:"uncharged_gpu_ms" jsonschema:"The part of the total that running attempts have held"`
	OmittedGPUMillis   int64         `json:"omitted_gpu_ms,omitempty" jsonschema:"Undated GPU time that was left out because of a filter by date, tier or model"`
}

// GPUUsageRow is one group of a report.
type GPUUsageRow struct {
	Period    string  `json:"period,omitempty" jsonschema:"Such as 2026-03-14, 2026-W11 or 2026-03; undated if only the tenant is known"`
	Tenant    string  `json:"tenant,omitempty" jsonschema:"Tenant name"`
	Tier      string  `json:"tier,omitempty" jsonschema:"Priority tier"`
	Model     string  `json:"model,omitempty" jsonschema:"Model name, without its version"`
	Submitter string  `json:"submitter,omitempty" jsonschema:"Name, or else ID, of the submitting token"`
	User      string  `json:"user,omitempty" jsonschema:"The submitting user, according to the client"`
	GPUMillis int64   `json:"gpu_ms" jsonschema:"GPU time in milliseconds"`
	GPUHours  float64 `json:"gpu_hours" jsonschema:"The same in hours"`
	Cost      float64 `json:"cost" jsonschema:"At the hourly_price of the nodes' pools; other nodes add nothing"`

	UnchargedGPUMillis int64         `json:"uncharged_gpu_ms,omitempty" jsonschema:"The part of gpu_ms that running attempts have held"`
	Split              *GPUTimeSplit `json:"split,omitempty" jsonschema:"How gpu_ms was spent. Absent from an organization's totals for a tenant's token"`
	Organization       string        `json:"organization,omitempty" jsonschema:"Current organization of the row's tenants"`
	Utilization        *Utilization  `json:"utilization,omitempty" jsonschema:"Absent if none of the GPU time was measured"`
}

// GPUTimeSplit divides the GPU time that gangs have held. Its parts add up to that time.
type GPUTimeSplit struct {
	UsefulMillis  int64 `json:"useful_ms" jsonschema:"Running, less the lost time. It falls if a running attempt loses its work"`
	LoadingMillis int64 `json:"loading_ms" jsonschema:"Loading, restoring or stopping"`
	LostMillis    int64 `json:"lost_ms" jsonschema:"Running after the last checkpoint, in an attempt that was requeued or failed"`
	UnknownMillis int64 `json:"unknown_ms,omitempty" jsonschema:"Stored without a split, such as by a release before 0.6"`
}

// GPUCapacity is the GPU time of all nodes in a report's range.
type GPUCapacity struct {
	GPUMillis    int64           `json:"gpu_ms" jsonschema:"The report's total plus the unused time"`
	Unused       []UnusedGPUTime `json:"unused" jsonschema:"One row for each period"`
	TotalUnused  UnusedGPUTime   `json:"total_unused" jsonschema:"Sum of those rows"`
	RecordedFrom int64           `json:"recorded_from_ms" jsonschema:"Unused time before this is unknown, and is left out"`
}

// UnusedGPUTime is GPU time that no gang held.
type UnusedGPUTime struct {
	Period            string `json:"period,omitempty" jsonschema:"As in the report's rows"`
	IdleMillis        int64  `json:"idle_ms" jsonschema:"Free for gangs, with or without a loaded model"`
	UnavailableMillis int64  `json:"unavailable_ms" jsonschema:"Unhealthy, on a node that takes no gangs, held by another Nomad job, or without a leader"`
}

// GPUUsage reports GPU time and cost. A tenant token sees only its own tenant, and its
// organization's totals.
func (c *Client) GPUUsage(ctx context.Context, q GPUUsageQuery) (GPUUsage, error) {
	return call[GPUUsage](ctx, c, http.MethodGet, q.path("/v1/usage/gpu"), nil)
}
