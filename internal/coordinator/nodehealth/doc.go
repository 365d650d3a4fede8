// Package nodehealth finds nodes that send heartbeats but cannot run gangs: they cannot reach
// other nodes or the blob store, or unrelated gangs keep failing on them.
//
// Every verdict compares a node with others, so that a fault of the whole cluster, or of one
// job, excludes no node. Nothing is stored: a new leader gathers its own evidence.
package nodehealth

// Check is an order to the driver plugin of the host with this GPU.
type Check struct {
	UUID string
	// ID is unique among the checks of one kind.
	ID uint64
	// Peers are the addresses to connect to. A check without any tests the blob store.
	Peers []string
}
