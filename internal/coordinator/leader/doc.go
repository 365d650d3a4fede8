// Package leader is the I/O loop around the coordinator's pure core.
//
// A Loop campaigns for the leader lock, loads the stored records, and feeds inputs and the time to a
// coordinator.Core. It commits the resulting batches, and only then performs the resulting actions. The interfaces in
// ports.go are all that it needs from Consul, Nomad, the link and the blob store.
package leader
