package client

import (
	"context"
	"net/http"
)

// Readiness is the status of an agent that can serve requests.
type Readiness struct {
	Status  string       `json:"status" jsonschema:"Always ready"`
	Leading bool         `json:"leading" jsonschema:"Whether this agent is the leader"`
	Leader  string       `json:"leader" jsonschema:"HTTP address of the leader"`
	Failing FailingTasks `json:"failing,omitzero" jsonschema:"Absent unless a background task is failing"`
}

// FailingTasks are faults that leave an agent ready, because it still serves requests.
type FailingTasks struct {
	Election bool `json:"election,omitempty" jsonschema:"It cannot stand for election"`
	Mirror   bool `json:"mirror,omitempty" jsonschema:"It cannot update its copy of the records"`
	Nomad    bool `json:"nomad,omitempty" jsonschema:"It cannot watch Nomad"`
}

// Report is the result of the cluster diagnostics.
type Report struct {
	By       string    `json:"by,omitempty" jsonschema:"Agent that ran the checks"`
	Findings []Finding `json:"findings" jsonschema:"Problems that were found"`
	Warnings []Finding `json:"warnings,omitempty" jsonschema:"Risks, such as ways in which a tenant could harm others, and checks that were skipped; not faults"`
}

// Finding is a problem that the diagnostics found.
type Finding struct {
	Where       string `json:"where" jsonschema:"consul, nomad, blob, gangd, policy or a node name"`
	Problem     string `json:"problem" jsonschema:"Human-readable description"`
	Advice      string `json:"do" jsonschema:"Recommended action"`
	Repaired    string `json:"mended,omitempty" jsonschema:"Repair that was applied"`
	Job         string `json:"job,omitempty" jsonschema:"Orphaned Nomad job"`
	Checkpoints string `json:"checkpoints,omitempty" jsonschema:"Set only by releases up to 0.5: a finished gang whose checkpoints remain"`
	Lane        string `json:"lane,omitempty" jsonschema:"Lane whose Nomad job is missing"`
}

// Ready checks that the agent is the leader or knows the leader. It fails with CodeNotReady if the agent still knows
// no leader after Config.RetryTimeout.
func (c *Client) Ready(ctx context.Context) (Readiness, error) {
	return call[Readiness](ctx, c, http.MethodGet, "/readyz", nil)
}

// Diagnose checks Consul, Nomad, the nodes and the blob store. It requires an
// operator token.
func (c *Client) Diagnose(ctx context.Context) (Report, error) {
	return call[Report](ctx, c, http.MethodGet, "/v1/doctor", nil)
}

// Repair is like Diagnose, and also applies the repairs that are safe.
func (c *Client) Repair(ctx context.Context) (Report, error) {
	return call[Report](ctx, c, http.MethodPost, "/v1/doctor", nil)
}
