package client

import (
	"context"
	"net/http"
	"net/url"
)

// Window is a maintenance window. It covers Nodes, or the domain named by Level
// and Domain, or else the whole cluster.
type Window struct {
	Version int      `json:"v,omitempty" jsonschema:"Schema version; set by the server"`
	Name    string   `json:"name" jsonschema:"Name of the window"`
	From    int64    `json:"from_ms" jsonschema:"Start in Unix milliseconds"`
	Until   int64    `json:"until_ms" jsonschema:"End in Unix milliseconds"`
	Nodes   []string `json:"nodes,omitempty" jsonschema:"Nomad node IDs; requests may also use node names"`
	Level   string   `json:"level,omitempty" jsonschema:"Topology level of domain"`
	Domain  string   `json:"domain,omitempty" jsonschema:"Covers all nodes of this domain, including those that join later"`
}

// WindowStatus is a scheduled maintenance window.
type WindowStatus struct {
	Window
	NodeNames []string `json:"node_names,omitempty" jsonschema:"Names of the nodes in nodes"`
}

// Maintenance lists maintenance windows by start time.
type Maintenance struct {
	Windows []WindowStatus `json:"windows" jsonschema:"Windows by start time"`
}

// Maintenance lists the windows. Like the calls that change them, it requires an
// operator token.
func (c *Client) Maintenance(ctx context.Context) (Maintenance, error) {
	return call[Maintenance](ctx, c, http.MethodGet, "/v1/maintenance", nil)
}

// PutWindow creates or replaces a window, and returns all windows.
func (c *Client) PutWindow(ctx context.Context, w Window) (Maintenance, error) {
	return call[Maintenance](ctx, c, http.MethodPut, "/v1/maintenance/"+url.PathEscape(w.Name), w)
}

// DeleteWindow deletes a window, and returns the remaining ones.
func (c *Client) DeleteWindow(ctx context.Context, name string) (Maintenance, error) {
	return call[Maintenance](ctx, c, http.MethodDelete, "/v1/maintenance/"+url.PathEscape(name), nil)
}
