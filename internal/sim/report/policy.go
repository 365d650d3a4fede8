package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/scheduler"
)

// Policy is a way to decide, with a name.
type Policy struct {
	Name string
	// Text says in a few words what it is.
	Text  string
	Rules scheduler.Policy
}

// Ours is the name of the policy with all the rules.
const Ours = "gangd"

// Policies are those to compare, in the order in which they are shown. All have
// the same tiers, caps, estimates, placement within what their rules say, and
// the same failures.
func Policies() []Policy {
	return []Policy{
		{"fcfs", "by tier and arrival, with head-of-line blocking", scheduler.Policy{Arrival: true, NoBackfill: true, NoPreemption: true, NoWarmPools: true}},
		{"easy", "EASY backfill: by tier and arrival; the first blocked gang of a tier gets a reservation", scheduler.Policy{Arrival: true, Head: true, NoPreemption: true, NoWarmPools: true}},
		{Ours, "all rules", scheduler.Policy{}},
		{"no-topology", "all but topology: first-fit placement", scheduler.Policy{NoTopology: true}},
		{"no-checkpoints", "all but checkpoints: preemption ignores them", scheduler.Policy{NoCheckpoints: true}},
		{"no-shares", "all but shares: by tier and arrival", scheduler.Policy{Arrival: true}},
		{"no-reservations", "all but reservations and warm pools, which need them", scheduler.Policy{NoReservations: true}},
		{"no-preemption", "all but preemption", scheduler.Policy{NoPreemption: true}},
		{"no-warm-pools", "all but warm pools: loaded weights only break placement ties", scheduler.Policy{NoWarmPools: true}},
	}
}

// PolicyNames lists the names.
func PolicyNames() []string {
	var names []string
	for _, p := range Policies() {
		names = append(names, p.Name)
	}
	return names
}

// PolicyNamed finds a policy.
func PolicyNamed(name string) (Policy, error) {
	all := Policies()
	if at := slices.IndexFunc(all, func(p Policy) bool { return p.Name == name }); at >= 0 {
		return all[at], nil
	}
	return Policy{}, fmt.Errorf("unknown policy %q; available: %s", name, strings.Join(PolicyNames(), ", "))
}
