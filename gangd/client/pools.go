package client

import (
	"context"
	"net/http"
)

// Pools is the state of autoscaling.
type Pools struct {
	Pools         []PoolStatus `json:"pools" jsonschema:"Sorted by name; empty if no pools are configured"`
	HourlyCost    float64      `json:"hourly_cost" jsonschema:"Cost of all pools once every pending node has arrived"`
	MaxHourlyCost float64      `json:"max_hourly_cost,omitempty" jsonschema:"Absent if there is no limit"`
}

// PoolStatus is the state of one capacity pool. Counts are in nodes.
type PoolStatus struct {
	Name        string  `json:"name" jsonschema:"Pool name"`
	NodeClass   string  `json:"node_class" jsonschema:"Nomad node class of the pool's nodes"`
	GPU         string  `json:"gpu" jsonschema:"GPU model"`
	GPUsPerNode int     `json:"gpus_per_node" jsonschema:"GPUs of one node"`
	Spot        bool    `json:"spot" jsonschema:"The cloud can reclaim its nodes"`
	Min         int     `json:"min" jsonschema:"Minimum number of nodes"`
	Max         int     `json:"max" jsonschema:"Maximum number of nodes"`
	Ready       int     `json:"ready" jsonschema:"Nodes that have joined and are not draining"`
	Pending     int     `json:"pending" jsonschema:"Nodes that are ordered or booting"`
	Draining    int     `json:"draining" jsonschema:"Nodes that take no new work and are about to be removed"`
	Unavailable int     `json:"unavailable" jsonschema:"Nodes that are unreachable, ineligible or in maintenance"`
	Overdue     int     `json:"overdue" jsonschema:"Pending nodes that are past the boot timeout"`
	Wanted      int     `json:"wanted" jsonschema:"The count that the Nomad Autoscaler should set"`
	Reason      string  `json:"reason" jsonschema:"Why that count is wanted"`
	HourlyPrice float64 `json:"hourly_price" jsonschema:"Price of one node"`
	HourlyCost  float64 `json:"hourly_cost" jsonschema:"Cost of all its nodes and outstanding orders"`
	BootMillis  int64   `json:"boot_ms" jsonschema:"Expected time from order to ready node, configured or learned"`
}

// Pools returns the capacity pools. The counts are durable. A new leader responds with
// 503 until it has a complete view of the cluster. A tenant token is not sufficient.
func (c *Client) Pools(ctx context.Context) (Pools, error) {
	return call[Pools](ctx, c, http.MethodGet, "/v1/pools", nil)
}
