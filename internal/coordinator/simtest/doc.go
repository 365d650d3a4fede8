// Package simtest is a deterministic, seeded simulation test of the control plane. It runs real coordinator cores and
// keeper state machines in one thread, against models of the network, Consul, Nomad, the blob store and the ranks. It
// contains only tests.
//
// Virtual time jumps from one event to the next (clock_test.go), and the network delays and drops messages
// (network_test.go). A simulated agent stands in for the leader's loop, its writer and the link server (agent_test.go,
// writer_test.go, link_test.go). Random faults are injected (random_faults_test.go), and the invariants are checked
// after every event that could violate one (invariants_test.go). The same seed always produces the same events.
//
// TestLiveness injects one fault at a time (faults_*_test.go) into a workload without an operator
// (scenario_test.go), and bounds how long gangs wait beside healthy GPUs (oracle_test.go).
package simtest
