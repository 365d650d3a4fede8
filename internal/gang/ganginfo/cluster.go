package ganginfo

import "github.com/gangd/gangd/internal/gang"

// WindowStatus is a window with the current names of its nodes.
type WindowStatus struct {
	gang.Window
	// NodeNames are the names of Nodes.
	NodeNames []string `json:"node_names,omitempty"`
}

// QuarantineStatus is a quarantine with the location of its GPU.
type QuarantineStatus struct {
	gang.Quarantine
	// Node and Index locate the GPU. Node is empty if no node has it.
	Node   string `json:"node,omitempty"`
	Index  int    `json:"index"`
	NodeID string `json:"-"`
}
