package ganginfo

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// WindowStatus is a window with the current names of its nodes.
type WindowStatus struct {
	gang.Window
	// NodeNames are the names of Nodes.
	NodeNames []string `json:"node_names,omitempty"`
	// Obstacles lists the gangs that stand in the way of the window's tenants. MoreObstacles counts those left out.
	Obstacles     []client.WindowObstacle `json:"obstacles,omitempty"`
	MoreObstacles int                     `json:"more_obstacles,omitempty"`
	// UnknownTenants lists the window's tenants that the leader knows from nowhere else.
	UnknownTenants []string `json:"unknown_tenants,omitempty"`
}

// QuarantineStatus is a quarantine with the location of its GPU.
type QuarantineStatus struct {
	gang.Quarantine
	// Node and Index locate the GPU. Node is empty if no node has it.
	Node   string `json:"node,omitempty"`
	Index  int    `json:"index"`
	NodeID string `json:"-"`
}
