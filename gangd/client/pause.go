package client

import (
	"context"
	"net/http"
)

// StopRequest has the options of Pause and SaveAndCancel.
type StopRequest struct {
	Force         bool  `json:"force,omitempty" jsonschema:"Stop the gang even if it does not save; otherwise it keeps running after the timeout"`
	TimeoutMillis int64 `json:"timeout_ms,omitempty" jsonschema:"How long to wait for the save and its upload; one hour by default, and at most 7 days"`
}

// PendingStop is a StopRequest in progress. The zero value means none.
type PendingStop struct {
	Action   string `json:"action" jsonschema:"Either pause or cancel"`
	Force    bool   `json:"force,omitempty" jsonschema:"The gang stops even if it does not save"`
	Since    int64  `json:"since_ms" jsonschema:"Time of the request in Unix milliseconds"`
	Deadline int64  `json:"deadline_ms" jsonschema:"End of its timeout in Unix milliseconds"`
}

// Pause stops a gang after a last save, and holds it until Release. It does not wait:
// the outcome is in the gang's State and StopError once its PendingStop is zero.
func (c *Client) Pause(ctx context.Context, id string, r StopRequest) (Gang, error) {
	return call[Gang](ctx, c, http.MethodPost, gangPath(id)+"/pause", r)
}

// SaveAndCancel is like Pause, but cancels the gang.
func (c *Client) SaveAndCancel(ctx context.Context, id string, r StopRequest) (Gang, error) {
	return call[Gang](ctx, c, http.MethodPost, gangPath(id)+"/save-and-cancel", r)
}
