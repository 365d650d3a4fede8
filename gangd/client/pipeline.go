package client

import (
	"context"
	"net/http"
	"net/url"
)

// ArrayElement is a gang's place in an array.
type ArrayElement struct {
	ID          string `json:"id" jsonschema:"ID of the array"`
	Index       int    `json:"index" jsonschema:"Index of this element"`
	Size        int    `json:"size" jsonschema:"Number of elements"`
	MaxParallel int    `json:"max_parallel,omitempty" jsonschema:"Limit on the elements that are scheduled at once"`
}

// Dependency is an accepted entry of after, after_any or inputs.
type Dependency struct {
	Gang       string `json:"gang" jsonschema:"ID of a gang or array"`
	AnyOutcome bool   `json:"any_outcome,omitempty" jsonschema:"It may also fail or be cancelled"`
	Input      string `json:"input,omitempty" jsonschema:"Name of the input that receives its output"`
	Thumbnail  bool   `json:"thumbnail,omitempty" jsonschema:"The input receives the thumbnail instead"`
}

// DependencyStatus is the progress of one dependency.
type DependencyStatus struct {
	Gang string `json:"gang" jsonschema:"ID of a gang or array"`
	Met  int    `json:"met" jsonschema:"Number of its gangs that have ended as required"`
	Size int    `json:"size" jsonschema:"Number of its gangs"`
}

// Array is the status of a gang array.
type Array struct {
	ID          string         `json:"id" jsonschema:"Array ID"`
	State       State          `json:"state" jsonschema:"running if any element is placed; else the first of queued, failed, cancelled and succeeded that any element has"`
	Size        int            `json:"size" jsonschema:"Number of elements"`
	MaxParallel int            `json:"max_parallel,omitempty" jsonschema:"Limit on the elements that are scheduled at once"`
	Counts      map[string]int `json:"counts" jsonschema:"Number of elements by state"`
	Gangs       []Gang         `json:"gangs" jsonschema:"The elements by index, without spec, attempts and what the array has for all"`

	Description
}

func arrayPath(id string) string { return "/v1/arrays/" + url.PathEscape(id) }

// Array returns an array by its full ID, which is Gang.Array.ID of its elements.
func (c *Client) Array(ctx context.Context, id string) (Array, error) {
	return call[Array](ctx, c, http.MethodGet, arrayPath(id), nil)
}

// CancelArray cancels the elements that have not finished. It is idempotent.
func (c *Client) CancelArray(ctx context.Context, id string) (Array, error) {
	return postIdempotent[Array](ctx, c, arrayPath(id)+"/cancel", nil)
}

// HoldArray holds the pending elements.
func (c *Client) HoldArray(ctx context.Context, id string) (Array, error) {
	return call[Array](ctx, c, http.MethodPost, arrayPath(id)+"/hold", nil)
}

// ReleaseArray releases the held elements.
func (c *Client) ReleaseArray(ctx context.Context, id string) (Array, error) {
	return call[Array](ctx, c, http.MethodPost, arrayPath(id)+"/release", nil)
}
