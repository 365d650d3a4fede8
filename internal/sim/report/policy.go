package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/scheduler"
)

// Policy is a named scheduling policy.
type Policy struct {
	Name string
	// Text is a short description.
	Text  string
	Rules scheduler.Policy
}

// DefaultPolicy is the name of the policy with all rules enabled.
const DefaultPolicy = "gangd"

// Policies returns the policies to compare, in display order. All of them run with the same tiers, quotas, estimates
// and failures, and use the same placement unless their rules disable it.
func Policies() []Policy {
	return []Policy{
		{"fcfs", "by tier and arrival, with head-of-line blocking", scheduler.Policy{Arrival: true, NoBackfill: true, NoPreemption: true, NoWarmPools: true}},
		{"easy", "EASY backfill: by tier and arrival; the first blocked gang of a tier gets a reservation", scheduler.Policy{Arrival: true, Head: true, NoPreemption: true, NoWarmPools: true}},
		{DefaultPolicy, "all rules", scheduler.Policy{}},
		{"no-topology", "all but topology: first-fit placement", scheduler.Policy{NoTopology: true}},
		{"no-checkpoints", "all but checkpoints: preemption ignores them", scheduler.Policy{NoCheckpoints: true}},
		{"no-shares", "all but shares: by tier and arrival", scheduler.Policy{Arrival: true}},
		{"no-reservations", "all but reservations and warm pools, which need them", scheduler.Policy{NoReservations: true}},
		{"no-preemption", "all but preemption", scheduler.Policy{NoPreemption: true}},
		{"no-warm-pools", "all but warm pools: loaded weights only break placement ties", scheduler.Policy{NoWarmPools: true}},
	}
}

// PolicyNames returns the names of all policies.
func PolicyNames() []string {
	var names []string
	for _, p := range Policies() {
		names = append(names, p.Name)
	}
	return names
}

// PolicyNamed returns the policy with the given name.
func PolicyNamed(name string) (Policy, error) {
	all := Policies()
	if i := slices.IndexFunc(all, func(p Policy) bool { return p.Name == name }); i >= 0 {
		return all[i], nil
	}
	return Policy{}, fmt.Errorf("unknown policy %q; available: %s", name, strings.Join(PolicyNames(), ", "))
}
