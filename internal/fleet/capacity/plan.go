package capacity

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Plan is the outcome of a round. Except for Joined, it completely replaces the previous plan.
type Plan struct {
	// Pools are in the order of the configuration.
	Pools []PoolPlan
	// Drains are the nodes that must take no new gangs, and whose idle lanes must close.
	Drains []Drain
	// Waits holds the pending gangs that need more nodes, with what each waits for.
	Waits map[gang.ID]Wait
	// AvoidSpot are the pending gangs that must be restricted to on-demand nodes.
	AvoidSpot []gang.ID
	// Joined are the nodes that became ready in this round. They should download Prefetch.
	Joined   []string
	Prefetch []Model
	// Changed is true if the State must be stored before the counts are published.
	Changed bool
}

// PoolPlan is the wanted node count of a pool, and its status.
type PoolPlan struct {
	Name   string
	Wanted int
	Reason string
	// Each node or order counts in exactly one of these. Pending nodes are ordered or starting.
	Ready, Pending, Draining, Unavailable int
	// Overdue counts the Pending nodes that are past the order timeout.
	Overdue int
	// Stuck are the emptied nodes that the autoscaler should have removed by now.
	Stuck []string
	// HourlyCost is the cost of the registered nodes. CommittedCost adds all outstanding orders.
	HourlyCost, CommittedCost float64
	// Boot is the learned boot time.
	Boot time.Duration
	// Failing is true while demand falls back to other pools.
	Failing bool
	// Mismatch describes how delivered nodes fall short of the configuration, if they do.
	Mismatch string
}

// Drain is a node that is being emptied.
type Drain struct {
	Node string
	// Evict requests that the node's gangs checkpoint and move. Otherwise they run to completion.
	Evict bool
}

// Wait explains what a pending gang waits for.
type Wait struct {
	Pool string
	// Ready is when its nodes are expected. It is zero if they cannot be ordered.
	Ready  time.Time
	Reason string
}

// Model is a model in demand, with the versions that its newest gang uses.
type Model struct {
	Name string
	Pins gang.Pins
}
