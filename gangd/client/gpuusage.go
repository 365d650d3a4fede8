package client

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net/http"
)

// GPUUsageQuery selects and groups GPU time. Every field is optional.
type GPUUsageQuery struct {
	// From and To are inclusive UTC dates or months, such as 2026-03-14 or 2026-03.
	From, To            string
	Tenant, Tier, Model string
	// Period is day, week, month (the default) or all.
	Period string
	// By lists any of organization, tenant, tier and model, separated by commas, or is none.
	// The default is the last three.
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

// GPUUsage is a report of charged GPU time.
type GPUUsage struct {
	Rows               []GPUUsageRow `json:"rows" jsonschema:"One row for each period and group"`
	Total              GPUUsageRow   `json:"total" jsonschema:"Sum of all rows"`
	UnchargedGPUMillis int64         `json:"uncharged_gpu_ms" jsonschema:"GPU time of running attempts, which is added when they release their GPUs"`
	OmittedGPUMillis   int64         `json:"omitted_gpu_ms,omitempty" jsonschema:"Undated GPU time that was left out because of a filter by date, tier or model"`
}

// GPUUsageRow is one group of a report.
type GPUUsageRow struct {
	Period    string  `json:"period,omitempty" jsonschema:"Such as 2026-03-14, 2026-W11 or 2026-03; undated if only the tenant is known"`
	Tenant    string  `json:"tenant,omitempty" jsonschema:"Tenant name"`
	Tier      string  `json:"tier,omitempty" jsonschema:"Priority tier"`
	Model     string  `json:"model,omitempty" jsonschema:"Model name, without its version"`
	GPUMillis int64   `json:"gpu_ms" jsonschema:"Charged GPU time in milliseconds"`
	GPUHours  float64 `json:"gpu_hours" jsonschema:"The same in hours"`
	Cost      float64 `json:"cost" jsonschema:"At the hourly_price of the nodes' pools; other nodes add nothing"`

	Organization string       `json:"organization,omitempty" jsonschema:"Current organization of the row's tenants"`
	Utilization  *Utilization `json:"utilization,omitempty" jsonschema:"Absent if none of the GPU time was measured"`
}

// TraceJob is a finished gang as a job for the simulator.
type TraceJob struct {
	ID             string `json:"id"`
	Accepted       int64  `json:"accepted"`
	GPUs           int    `json:"gpus"`
	RunMillis      int64  `json:"run_ms"`
	EstimateMillis int64  `json:"estimate_ms,omitempty"`
	Tenant         string `json:"tenant"`
	Tier           string `json:"tier"`
	Model          string `json:"model"`
}

// GPUUsage reports GPU time and cost. A tenant token sees only its own tenant, and its
// organization's totals.
func (c *Client) GPUUsage(ctx context.Context, q GPUUsageQuery) (GPUUsage, error) {
	return call[GPUUsage](ctx, c, http.MethodGet, q.path("/v1/usage/gpu"), nil)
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
