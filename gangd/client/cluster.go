package client

import (
	"context"
	"net/http"
	"net/url"
)

// Cluster is the node inventory.
type Cluster struct {
	Levels []string     `json:"levels" jsonschema:"Topology levels, widest first"`
	Nodes  []NodeStatus `json:"nodes" jsonschema:"The nodes"`
}

// NodeStatus is the status of a node.
type NodeStatus struct {
	ID                 string         `json:"id" jsonschema:"Nomad node ID"`
	Name               string         `json:"name" jsonschema:"Nomad node name"`
	Datacenter         string         `json:"datacenter,omitempty" jsonschema:"The domain above all topology levels. Omitted if datacenter is one of the levels"`
	Fabric             string         `json:"fabric,omitempty" jsonschema:"Path of the domain that a gang on this node stays within by default. Omitted if gangs may span the cluster"`
	Domains            []string       `json:"domains" jsonschema:"The node's domain at each topology level"`
	State              string         `json:"state" jsonschema:"ready, draining, ineligible, down, maintenance, silent, leaving, unhealthy, full or unknown"`
	Why                string         `json:"why,omitempty" jsonschema:"Why the node is not ready"`
	ReservedFor        []string       `json:"reserved_for,omitempty" jsonschema:"Tenants for which an active window reserves the node"`
	FailedCheck        string         `json:"failed_check,omitempty" jsonschema:"For an unhealthy node: state_dir, disk, network, blob_store, gang_failures or version"`
	GPUs               []GPUStatus    `json:"gpus" jsonschema:"The node's GPUs"`
	Free               int            `json:"free" jsonschema:"Number of free GPUs"`
	Resources          *NodeResources `json:"room,omitempty" jsonschema:"CPU and memory, if Nomad reports them"`
	HeartbeatAgeMillis int64          `json:"heard_ms" jsonschema:"Time since the last heartbeat; -1 if there was none"`
	Plugin             string         `json:"plugin,omitempty" jsonschema:"Version of the driver plugin"`
	Versions           NodeVersions   `json:"versions,omitzero" jsonschema:"Versions of its other software, as Nomad reports them"`
	ClockAheadMillis   int64          `json:"clock_ahead_ms,omitempty" jsonschema:"Clock skew relative to the leader"`
	Telemetry          *Telemetry     `json:"telemetry,omitempty" jsonschema:"Current load of all its GPUs; absent without a recent sample"`
	Parking            []LaneParking  `json:"parking,omitempty" jsonschema:"Its lanes that can switch models"`
}

// Values of NodeStatus.State. Only a ready node accepts gangs.
const (
	NodeReady       = "ready"
	NodeDraining    = "draining"    // Nomad is draining the node, or its host is shutting down
	NodeIneligible  = "ineligible"  // the node is marked ineligible in Nomad
	NodeDown        = "down"        // the node is down or not ready in Nomad, or was removed from it
	NodeMaintenance = "maintenance" // the node is in a maintenance window
	NodeSilent      = "silent"      // the node's plugins and keepers send no heartbeats
	NodeLeaving     = "leaving"     // the node is a spot node with a termination notice
	NodeUnhealthy   = "unhealthy"   // the node fails a health check or has another problem; see NodeStatus.Why
	NodeFull        = "full"        // Nomad has just failed to fit a lane on the node, or it runs unrecorded lanes
	NodeUnknown     = "unknown"     // Nomad or the node's plugins have not reported the node yet
)

// NodeVersions are the versions of a node's software. Unknown ones are empty.
type NodeVersions struct {
	Nomad  string `json:"nomad,omitempty" jsonschema:"Version of the Nomad client"`
	Kernel string `json:"kernel,omitempty" jsonschema:"Version of Linux"`
	Driver string `json:"driver,omitempty" jsonschema:"Version of the NVIDIA driver"`
}

// NodeResources is a node's CPU and memory.
type NodeResources struct {
	Capacity  Resources `json:"capacity" jsonschema:"Total allocatable"`
	OtherJobs Resources `json:"foreign" jsonschema:"Allocated to Nomad jobs that gangd does not manage"`
	Free      Resources `json:"left" jsonschema:"Available to gangs, including warm"`
	Warm      Resources `json:"warm,omitzero" jsonschema:"Allocated to idle lanes, which close when a job needs it"`
}

// Resources is an amount of CPU and memory.
type Resources struct {
	CPUMHz    int `json:"cpu_mhz" jsonschema:"CPU in MHz"`
	MemoryMiB int `json:"memory_mib" jsonschema:"Memory in MiB"`
}

// GPUStatus is the status of a GPU.
type GPUStatus struct {
	Index       int    `json:"index" jsonschema:"Index on the node"`
	UUID        string `json:"uuid" jsonschema:"GPU UUID"`
	Model       string `json:"model" jsonschema:"GPU model"`
	MemoryMiB   int    `json:"memory_mib" jsonschema:"Memory in MiB"`
	Island      int    `json:"island" jsonschema:"Group of directly interconnected GPUs"`
	NUMA        int    `json:"numa" jsonschema:"NUMA node"`
	Healthy     bool   `json:"healthy" jsonschema:"Whether the GPU is healthy; see reason"`
	Reason      string `json:"reason,omitempty" jsonschema:"Why the GPU is unavailable"`
	AwaitsCheck bool   `json:"awaits_check,omitempty" jsonschema:"Only a required check keeps the GPU out of service"`
	Faults      int    `json:"faults_24h,omitempty" jsonschema:"Faults in the last 24 hours"`
	Job         string `json:"job,omitempty" jsonschema:"Nomad job outside gangd that holds the GPU"`
	Gang        string `json:"gang,omitempty" jsonschema:"Gang that holds the GPU"`
	Lane        string `json:"lane,omitempty" jsonschema:"Lane that holds the GPU; idle if gang is absent"`

	Telemetry *Telemetry `json:"telemetry,omitempty" jsonschema:"Current load; absent without a recent sample"`
	// TelemetryOfGang is set if Telemetry shows only the work of Gang. The agent uses it to hide one tenant's samples
	// from the GPU's next tenant. It is not sent to clients.
	TelemetryOfGang bool `json:"-"`
}

// Cluster returns the nodes with the given IDs or names, or all nodes if none is
// given. It requires an operator token.
func (c *Client) Cluster(ctx context.Context, nodes ...string) (Cluster, error) {
	query := url.Values{}
	for _, node := range nodes {
		query.Add("node", node)
	}
	return call[Cluster](ctx, c, http.MethodGet, withQuery("/v1/cluster", query), nil)
}
