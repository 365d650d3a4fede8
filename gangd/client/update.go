package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
)

// UpdateRequest changes a gang. Fields that are not set keep their values.
type UpdateRequest struct {
	Tier     string    `json:"tier,omitempty" jsonschema:"Can change only while the gang is queued"`
	MaxRun   *Duration `json:"max_run,omitempty" jsonschema:"Run time limit across all attempts; 0s selects the tier's default"`
	Estimate *Duration `json:"estimate,omitempty" jsonschema:"Expected run time; 0s selects the learned one"`
}

// RerunRequest says how a new gang differs from the finished one that it repeats.
type RerunRequest struct {
	UpdateRequest
	Resume    bool              `json:"resume,omitempty" jsonschema:"Start from the finished gang's retained checkpoint"`
	SecretEnv map[string]string `json:"secret_env,omitempty" jsonschema:"The value of each of the gang's secret variables, which gangd erased when it finished"`
	Command   string            `json:"command,omitempty" jsonschema:"Replaces the gang's command and arguments"`
	Args      []string          `json:"args,omitzero" jsonschema:"Replaces the gang's arguments"`
}

// Update changes an unfinished gang, within its tenant's policy.
func (c *Client) Update(ctx context.Context, id string, update UpdateRequest) (Gang, error) {
	return call[Gang](ctx, c, http.MethodPatch, gangPath(id), update)
}

// UpdateArray changes the unfinished elements of an array. A new tier applies to the queued ones.
func (c *Client) UpdateArray(ctx context.Context, id string, update UpdateRequest) (Array, error) {
	return call[Array](ctx, c, http.MethodPatch, "/v1/arrays/"+url.PathEscape(id), update)
}

// Rerun submits a finished gang again, under a new ID. It is retried as Submit is.
func (c *Client) Rerun(ctx context.Context, id string, rerun RerunRequest) (Gangs, error) {
	body, err := json.Marshal(rerun)
	if err != nil {
		return Gangs{}, fmt.Errorf("encode request: %w", err)
	}
	return c.submit(ctx, request{method: http.MethodPost, path: gangPath(id) + "/rerun", contentType: "application/json", body: body})
}
