package client

import (
	"context"
	"net/http"
	"net/url"
)

// Window is a maintenance window. It covers Nodes, or the domain named by Level
// and Domain, or else the whole cluster. If it has Tenants, it reserves the nodes for them.
type Window struct {
	Version int      `json:"v,omitempty" jsonschema:"Schema version; set by the server"`
	Name    string   `json:"name" jsonschema:"Name of the window"`
	From    int64    `json:"from_ms" jsonschema:"Start in Unix milliseconds"`
	Until   int64    `json:"until_ms" jsonschema:"End in Unix milliseconds"`
	Nodes   []string `json:"nodes,omitempty" jsonschema:"Nomad node IDs; requests may also use node names"`
	Level   string   `json:"level,omitempty" jsonschema:"Topology level of domain"`
	Domain  string   `json:"domain,omitempty" jsonschema:"Covers all nodes of this domain, including those that join later"`
	Tenants []string `json:"tenants,omitempty" jsonschema:"Tenants for which the window reserves its nodes; if omitted, the nodes accept no gangs"`
}

// WindowStatus is a scheduled maintenance window.
type WindowStatus struct {
	Window
	NodeNames      []string         `json:"node_names,omitempty" jsonschema:"Names of the nodes in nodes"`
	Obstacles      []WindowObstacle `json:"obstacles,omitempty" jsonschema:"Other tenants' running gangs that may not leave the reserved nodes without loss; the first 100, most work at risk first"`
	MoreObstacles  int              `json:"more_obstacles,omitempty" jsonschema:"Number of obstacles that are not listed"`
	UnknownTenants []string         `json:"unknown_tenants,omitempty" jsonschema:"Entries of tenants that have no tenant block, token or recent gang"`
}

// WindowObstacle is a running gang that stands in the way of the tenants that a window admits.
type WindowObstacle struct {
	ID            string `json:"id" jsonschema:"ID of the gang"`
	Name          string `json:"name" jsonschema:"Name of the gang"`
	Tenant        string `json:"tenant" jsonschema:"Tenant of the gang"`
	GPUs          int    `json:"gpus" jsonschema:"GPUs that it holds on the window's nodes"`
	Preemptible   bool   `json:"preemptible" jsonschema:"If true, it loses its unsaved work once an admitted gang needs its GPUs; if false, it keeps them"`
	UnsavedMillis int64  `json:"unsaved_ms" jsonschema:"Run time that it would lose if it were stopped now"`
	End           int64  `json:"end_ms,omitempty" jsonschema:"Expected end in Unix milliseconds; omitted if unknown"`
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
