package cluster

import "github.com/gangd/gangd/internal/gang"

// NodeState is NodeReady if a node accepts members, and otherwise names the reason that it does not.
type NodeState string

const (
	NodeReady       NodeState = "ready"
	NodeDraining    NodeState = "draining"    // set in Nomad
	NodeIneligible  NodeState = "ineligible"  // set in Nomad
	NodeDown        NodeState = "down"        // as reported by Nomad
	NodeMaintenance NodeState = "maintenance" // in a gangd maintenance window
	NodeSilent      NodeState = "silent"      // no messages arrive from its plugins and keepers
	NodeLeaving     NodeState = "leaving"     // a spot node that has received its termination notice
	// NodeUnhealthy means that the self-check of the node's driver plugin fails.
	NodeUnhealthy NodeState = "unhealthy"
	// NodeFull means that Nomad recently lacked the resources to place a lane on the node.
	NodeFull NodeState = "full"
	// NodeUnknown means that either Nomad or the node's plugins have not reported the node.
	NodeUnknown NodeState = "unknown"
)

// HealthCheck names a check that can make a node unhealthy.
type HealthCheck string

// The health checks.
const (
	CheckStateDir     HealthCheck = "state_dir"
	CheckDisk         HealthCheck = "disk"
	CheckNetwork      HealthCheck = "network"
	CheckBlobStore    HealthCheck = "blob_store"
	CheckGangFailures HealthCheck = "gang_failures"
	CheckVersion      HealthCheck = "version"
)

// HealthChecks lists all checks.
func HealthChecks() []HealthCheck {
	return []HealthCheck{CheckStateDir, CheckDisk, CheckNetwork, CheckBlobStore, CheckGangFailures, CheckVersion}
}

// NodeStatus is a node as an operator sees it.
type NodeStatus struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Datacenter is set if Domains omits that level.
	Datacenter string `json:"datacenter,omitempty"`
	// Fabric is the path of the domain that a gang on this node stays within by default.
	Fabric string `json:"fabric,omitempty"`
	// Domains has the node's domain at each level, widest first.
	Domains []string  `json:"domains"`
	State   NodeState `json:"state"`
	// Why explains a state other than ready.
	Why  string      `json:"why,omitempty"`
	GPUs []GPUStatus `json:"gpus"`
	Free int         `json:"free"`
	// FailedCheck is set for an unhealthy node.
	FailedCheck HealthCheck `json:"failed_check,omitempty"`
	// Resources is the node's CPU and memory. It is nil if Nomad does not report them.
	Resources *RoomStatus `json:"room,omitempty"`
	// HeartbeatAgeMillis is the time since the last message from the node, or -1 if there was none.
	HeartbeatAgeMillis int64 `json:"heard_ms"`
	// Plugin is the version of the node's driver plugin. ClockAheadMillis is how far the node's clock was ahead of
	// the leader's when the plugin connected. Both are zero if the plugin has not reported.
	Plugin           string       `json:"plugin,omitempty"`
	ClockAheadMillis int64        `json:"clock_ahead_ms,omitempty"`
	Versions         NodeVersions `json:"versions,omitzero"`
	// Telemetry is nil without a current sample.
	Telemetry *gang.Telemetry `json:"telemetry,omitempty"`
	// Parking lists the node's lanes that can switch models.
	Parking []gang.LaneParking `json:"parking,omitempty"`
}

// NodeVersions are the versions of a node's Nomad client, kernel and NVIDIA driver. Unknown ones are empty.
type NodeVersions struct {
	Nomad  string `json:"nomad,omitempty"`
	Kernel string `json:"kernel,omitempty"`
	Driver string `json:"driver,omitempty"`
}

// RoomStatus is a node's CPU and memory: the total for tasks, the part held by jobs other than lanes, and the remainder.
type RoomStatus struct {
	Capacity  Room `json:"capacity"`
	OtherJobs Room `json:"foreign"`
	Free      Room `json:"left"`
}

// GPUStatus is one GPU of a node.
type GPUStatus struct {
	Index     int    `json:"index"`
	UUID      string `json:"uuid"`
	Model     string `json:"model"`
	MemoryMiB int    `json:"memory_mib"`
	Island    int    `json:"island"`
	NUMA      int    `json:"numa"`
	Healthy   bool   `json:"healthy"`
	Reason    string `json:"reason,omitempty"`
	// AwaitsCheck is set if only a required check keeps the GPU out of service.
	AwaitsCheck bool `json:"awaits_check,omitempty"`
	// Faults counts how often in the last 24 hours the GPU became unhealthy or belonged to a member that was lost.
	Faults int `json:"faults_24h,omitempty"`
	// Job is the Nomad job that holds the GPU, if that job is not a gangd lane.
	Job string `json:"job,omitempty"`
	// Gang and Lane identify the GPU's holder. They are empty if it is free.
	Gang string `json:"gang,omitempty"`
	Lane string `json:"lane,omitempty"`
	// Telemetry is nil without a current sample. TelemetryOfGang is set if it shows only the work of Gang.
	Telemetry       *gang.Telemetry `json:"telemetry,omitempty"`
	TelemetryOfGang bool            `json:"-"`
}
