package client

import (
	"context"
	"net/http"
	"net/url"
)

// Gangs is a list of gangs.
type Gangs struct {
	Gangs          []Gang     `json:"gangs" jsonschema:"The gangs"`
	Total          int        `json:"total" jsonschema:"Number of matching gangs in Consul, plus the archived ones that this request found. See total_is_minimum"`
	Next           string     `json:"next,omitempty" jsonschema:"Cursor of the next page; absent on the last"`
	TotalIsMinimum bool       `json:"total_is_minimum,omitempty" jsonschema:"Total may lack the archived gangs of other pages"`
	Incomplete     Incomplete `json:"incomplete,omitempty" jsonschema:"Why archived gangs may be missing: archive_unavailable or archive_indexing"`
}

// Reorder says where to move a pending gang. Set exactly one field.
type Reorder struct {
	Before string `json:"before,omitempty" jsonschema:"ID of a pending gang of the same tenant and tier"`
	To     string `json:"to,omitempty" jsonschema:"first or last"`
}

// Values of Reorder.To.
const (
	ToFirst = "first"
	ToLast  = "last"
)

func gangPath(id string) string { return "/v1/gangs/" + url.PathEscape(id) }

// Gang returns a gang by its full ID.
func (c *Client) Gang(ctx context.Context, id string) (Gang, error) {
	return call[Gang](ctx, c, http.MethodGet, gangPath(id), nil)
}

// Explain returns why a gang is pending, and when it should start or end.
func (c *Client) Explain(ctx context.Context, id string) (Explanation, error) {
	return call[Explanation](ctx, c, http.MethodGet, gangPath(id)+"/explain", nil)
}

// Cancel cancels a gang without waiting for its processes to exit. It is
// idempotent, and fails with CodeEnded if the gang has succeeded or failed.
func (c *Client) Cancel(ctx context.Context, id string) (Gang, error) {
	return postIdempotent[Gang](ctx, c, gangPath(id)+"/cancel", nil)
}

// Hold prevents a pending gang from starting. It fails with CodeNotWaiting if the
// gang is not pending.
func (c *Client) Hold(ctx context.Context, id string) (Gang, error) {
	return call[Gang](ctx, c, http.MethodPost, gangPath(id)+"/hold", nil)
}

// Release undoes Hold or Pause.
func (c *Client) Release(ctx context.Context, id string) (Gang, error) {
	return call[Gang](ctx, c, http.MethodPost, gangPath(id)+"/release", nil)
}

// ForceRelease is like Release, and also ends a wait that the tier's lost_writer_wait imposes. That wait protects a
// shared checkpoint directory from a lost member that may still write to it, so power that member's node off first.
// ForceRelease succeeds in any state of the gang.
func (c *Client) ForceRelease(ctx context.Context, id string) (Gang, error) {
	return call[Gang](ctx, c, http.MethodPost, gangPath(id)+"/force-release", nil)
}

// Reorder moves a pending gang within its tenant and tier.
func (c *Client) Reorder(ctx context.Context, id string, to Reorder) (Gang, error) {
	return call[Gang](ctx, c, http.MethodPost, gangPath(id)+"/reorder", to)
}
