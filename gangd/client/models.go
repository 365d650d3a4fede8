package client

import (
	"context"
	"net/http"
	"net/url"
)

// Model is a video model and the requests that it supports.
type Model struct {
	ID      string `json:"id"`
	Object  string `json:"object"`
	Created int64  `json:"created"`
	OwnedBy string `json:"owned_by"`

	Description    string   `json:"description,omitempty"`
	Version        string   `json:"version"`
	Aliases        []string `json:"aliases"`
	Default        bool     `json:"default,omitempty"`
	Sizes          []string `json:"sizes" jsonschema:"Supported sizes. The first entry of sizes, seconds and tiers is the default"`
	Seconds        []string `json:"seconds"`
	Tiers          []string `json:"tiers"`
	MaxPromptBytes int      `json:"max_prompt_bytes"`
	TakesImage     bool     `json:"takes_image"`
}

// ModelList is a list of models.
type ModelList struct {
	Object string  `json:"object"`
	Data   []Model `json:"data"`
}

// Models lists the video models.
func (c *Client) Models(ctx context.Context) (ModelList, error) {
	return call[ModelList](ctx, c, http.MethodGet, "/v1/models", nil)
}

// Model returns a video model by name or alias.
func (c *Client) Model(ctx context.Context, name string) (Model, error) {
	return call[Model](ctx, c, http.MethodGet, "/v1/models/"+url.PathEscape(name), nil)
}
