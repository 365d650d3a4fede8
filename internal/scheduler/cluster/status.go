package cluster

import "github.com/gangd/gangd/internal/gang"

// NodeState says in one word whether a node takes members, or what keeps it from
// that.
type NodeState string

const (
	NodeReady       NodeState = "ready"
	NodeDraining    NodeState = "draining"    // as was ordered in Nomad
	NodeIneligible  NodeState = "ineligible"  // as was ordered in Nomad
	NodeDown        NodeState = "down"        // by Nomad's word
	NodeMaintenance NodeState = "maintenance" // a window that was planned in gangd
	NodeSilent      NodeState = "silent"      // nothing is heard from its plugins and keepers
	NodeLeaving     NodeState = "leaving"     // a spot node that has its notice
	// NodeUnhealthy: the self-check of its driver plugin fails.
	NodeUnhealthy NodeState = "unhealthy"
	// NodeFull: Nomad found no room for a lane a moment ago.
	NodeFull NodeState = "full"
	// NodeUnknown: one of Nomad and the node's plugins has not spoken for it.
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
	// Room is nil where Nomad does not tell what the node has beside GPUs.
	Room *RoomStatus `json:"room,omitempty"`
	// HeardMillis is the age of the last word from the node; -1 if none came.
	HeardMillis int64 `json:"heard_ms"`
	// Plugin is the version of its driver plugin, and ClockAheadMillis how far its clock
	// was before the leader's when that began; empty and 0 where it said nothing.
	Plugin           string       `json:"plugin,omitempty"`
	ClockAheadMillis int64        `json:"clock_ahead_ms,omitempty"`
	Versions         NodeVersions `json:"versions,omitzero"`
	// Telemetry is nil without a current sample.
	Telemetry *gang.Telemetry `json:"telemetry,omitempty"`
	// Parking lists its lanes that can switch models.
	Parking []gang.LaneParking `json:"parking,omitempty"`
}

// NodeVersions are the versions of a node's Nomad client, kernel and NVIDIA driver. Unknown ones are empty.
type NodeVersions struct {
	Nomad  string `json:"nomad,omitempty"`
	Kernel string `json:"kernel,omitempty"`
	Driver string `json:"driver,omitempty"`
}

// RoomStatus is what a node has beside GPUs: for tasks in all, held by other jobs
// than lanes, and left.
type RoomStatus struct {
	Capacity Room `json:"capacity"`
	Foreign  Room `json:"foreign"`
	Left     Room `json:"left"`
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
	// AwaitsCheck is set if only a required check keeps it out of service.
	AwaitsCheck bool `json:"awaits_check,omitempty"`
	// Faults counts what befell it in the last 24 hours: that it fell ill, or was
	// of a member that was lost.
	Faults int `json:"faults_24h,omitempty"`
	// Job is one of Nomad's that is no lane of gangd, and holds it.
	Job string `json:"job,omitempty"`
	// Gang holds it, in Lane; empty when it is free.
	Gang string `json:"gang,omitempty"`
	Lane string `json:"lane,omitempty"`
	// Telemetry is nil without a current sample. TelemetryOfGang is set if it shows only the work of Gang.
	Telemetry       *gang.Telemetry `json:"telemetry,omitempty"`
	TelemetryOfGang bool            `json:"-"`
}
