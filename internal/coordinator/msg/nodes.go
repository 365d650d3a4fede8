package msg

import (
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/telemetry"
	"github.com/gangd/gangd/internal/fleet/weights"
)

// Types of package nodes that appear in inputs.
type (
	NodeView   = nodes.View
	GPUView    = nodes.GPU
	SpotNotice = nodes.SpotNotice
)

// Node events from Nomad.
type (
	NodesListed struct{ Nodes []NodeView } // all nodes, at startup and after the event stream was lost
	NodeChanged struct{ Node NodeView }
	NodeRemoved struct{ ID string }
)

// Events from a host's plugins. GPU UUIDs identify the host.
type (
	Inventory  struct{ GPUs []GPUView } // the device plugin's list of all of the host's GPUs
	DriverUp   nodes.Driver             // the host's driver plugin has connected, or its report has changed
	DriverDown struct{ UUIDs []string } // the host's driver plugin is unreachable
	HostSilent struct{ UUIDs []string } // the host has been silent long enough to be suspect
	HostHeard  struct{ UUIDs []string } // a silent host is sending heartbeats again
)

// CheckNode requests a check from the driver plugin of the host with this GPU. The plugin may respond with NodeChecked.
type CheckNode struct {
	UUID string
	// ID is unique among the checks of one kind.
	ID uint64
	// Peers are the addresses to connect to. A check without peers tests the blob store.
	Peers []string
}

// NodeChecked is the response to CheckNode from the host with these GPUs. Reached has an entry for each peer, and is
// empty for a check of the blob store.
type NodeChecked struct {
	UUIDs     []string
	ID        uint64
	Reached   []bool
	BlobError string
}

// DueCheck names the GPUs of one node for which a check gang should be submitted.
type DueCheck struct {
	Node  string
	UUIDs []string
}

// GPUsSampled is a host's telemetry. It never reaches the scheduler.
type GPUsSampled struct{ telemetry.Report }

// CacheReported is the state of the weights cache on the host with these GPUs.
type CacheReported struct {
	UUIDs  []string
	Report weights.Report
}

// OrderDownloads sends a download order to the driver plugin of the host with this GPU.
type OrderDownloads struct {
	UUID  string
	Order weights.Order
}

func (NodeChecked) input()     {}
func (NodesListed) input()     {}
func (NodeChanged) input()     {}
func (NodeRemoved) input()     {}
func (Inventory) input()       {}
func (DriverUp) input()        {}
func (DriverDown) input()      {}
func (HostSilent) input()      {}
func (HostHeard) input()       {}
func (GPUsSampled) input()     {}
func (CacheReported) input()   {}
func (CheckNode) action()      {}
func (OrderDownloads) action() {}

// DiskPressure is part of DriverUp and KeeperDiskPressure.
type DiskPressure = nodes.DiskPressure

// PendingUpload is part of DriverUp.
type PendingUpload = nodes.PendingUpload

// RecordedExit is part of DriverUp. Each of its reports is a KeeperReport.
type RecordedExit = nodes.RecordedExit
