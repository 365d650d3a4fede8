package client

import (
	"context"
	"net/http"
	"net/url"
)

// Quarantine lists quarantined GPUs.
type Quarantine struct {
	GPUs []QuarantineStatus `json:"gpus" jsonschema:"The quarantined GPUs"`
}

// QuarantineStatus is a GPU that is excluded from scheduling.
type QuarantineStatus struct {
	Version     int    `json:"v,omitempty" jsonschema:"Schema version"`
	UUID        string `json:"uuid" jsonschema:"GPU UUID"`
	Since       int64  `json:"since_ms" jsonschema:"Unix milliseconds"`
	Why         string `json:"why" jsonschema:"Why the GPU was quarantined"`
	Manual      bool   `json:"manual,omitempty" jsonschema:"An operator started the quarantine, so no health check ends it"`
	Until       int64  `json:"until_ms,omitempty" jsonschema:"When a quarantine for wrong results expires, in Unix milliseconds"`
	ConfirmedBy string `json:"confirmed_by,omitempty" jsonschema:"What confirmed the wrong results: health_check or other_tenant"`
	Gang        string `json:"gang,omitempty" jsonschema:"Gang that was using the GPU"`
	Tenant      string `json:"tenant,omitempty" jsonschema:"Tenant whose gang computed the wrong results"`
	Attempt     int    `json:"attempt,omitempty" jsonschema:"Attempt of that gang"`
	Lane        string `json:"lane,omitempty" jsonschema:"Lane with unkillable processes; the quarantine ends when they exit"`
	Node        string `json:"node,omitempty" jsonschema:"Absent if no node reports the GPU"`
	Index       int    `json:"index" jsonschema:"Index of the GPU on its node"`
}

// Quarantine lists quarantined GPUs. It requires an operator token.
func (c *Client) Quarantine(ctx context.Context) (Quarantine, error) {
	return call[Quarantine](ctx, c, http.MethodGet, "/v1/quarantine", nil)
}

// QuarantineRequest starts a quarantine.
type QuarantineRequest struct {
	Why string `json:"why,omitempty" jsonschema:"Reason to record"`
}

// QuarantineGPU excludes a GPU from scheduling, and returns all quarantined GPUs. A gang
// that is using it continues. It requires an operator token.
func (c *Client) QuarantineGPU(ctx context.Context, uuid, why string) (Quarantine, error) {
	return call[Quarantine](ctx, c, http.MethodPut, "/v1/quarantine/"+url.PathEscape(uuid), QuarantineRequest{why})
}

// ReleaseGPU ends the quarantine of the GPU with this UUID or unique UUID prefix,
// and returns the remaining GPUs. It requires an operator token.
func (c *Client) ReleaseGPU(ctx context.Context, uuid string) (Quarantine, error) {
	return call[Quarantine](ctx, c, http.MethodDelete, "/v1/quarantine/"+url.PathEscape(uuid), nil)
}
