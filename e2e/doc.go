// Package e2e tests gangd end to end, on dev clusters with a real Nomad, a real Consul, and simulated GPUs. The tests
// fail instead of skipping if the tools or the built commands are missing: `make setup-full` provides both.
//
// `make test` runs the tests named TestCore*. The others belong to the parts of `make test-full`, which
// .tools/test-parts.mk defines.
//
// Add a test as a subtest of an existing cluster: write a function testXxx, and list it in a call of runSubtests. It
// must pass alone, and leave the cluster idle. Clusters run in the order of schedule_test.go, on fixed ports, so a
// machine can host only one run at a time. The flag -everything adds the long cases, which a test selects with the
// functions scaled and sample:
//
//	go test ./e2e -v -timeout 40m -run TestProduction/chaos -everything -production.chaos 15m -chaos-every 10s
//	go test ./e2e -v -timeout 30m -run TestHosts/long_outage -hosts.outage 15m
//
// TestUnattended takes over half an hour, and runs alone. Six minutes are enough to inject each of its faults once:
//
//	go test ./e2e -v -timeout 30m -run TestUnattended -unattended.minutes 6
package e2e
