// Package simtest is a deterministic, seeded simulation test of the control plane. It
// runs real coordinators and keeper state machines in one thread against models of the
// network, Consul, Nomad, the blob store and ranks. It contains only tests.
//
// Time passes from one event to the next (clock_test.go). Who speaks to whom, and what
// is lost on the way, is in network_test.go; an agent is what the coordinator's loop,
// its writer and the link's server are (agent_test.go, writer_test.go, link_test.go). After each event that can
// break what must always hold, that is checked (rules_test.go), and troubles_test.go has
// the faults. The same seed gives the same play, event by event.
//
// TestLiveness injects one fault at a time (faults_*_test.go) into a workload without an operator
// (scenario_test.go), and bounds how long gangs wait beside healthy GPUs (oracle_test.go).
package simtest
