package cluster

// NodeState is client.NodeReady if a node accepts members. Otherwise it is another value of client.NodeStatus.State,
// which says why not.
type NodeState string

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
