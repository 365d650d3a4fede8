// Package scheduler decides which gangs run, when and where, and which are preempted.
// It is a deterministic state machine: Apply takes an event and the time, and returns
// decisions. The agent, the simulator and the benchmarks run the same code.
// docs/internals/scheduling.md states the rules that users rely on, with an example.
//
// A decision completes the preemption plans, evacuates nodes, and then repeats one
// pipeline (pass.go) until nothing changes:
//
//  1. Order the queue (order.go, deadline.go, entitlement.go).
//  2. List the next gang's options: start, load, preempt or wait (options.go, victims.go).
//     A long wait adds moves and reclaims (review.go). Runs may resize or move (elastic.go, move.go).
//  3. Price each option as delay plus wasted GPU time (price.go, lanes.go).
//  4. Take the cheapest option that the invariants allow (claim.go, protection.go, quota.go, reserve.go).
//
// tuning.go holds the constants. cache.go holds everything that only saves time, and
// can be switched off without changing a decision.
//
// A run is an attempt that holds GPUs, and a seat is one member of a run. A shape is
// everything that determines where a gang fits; the pending gangs of one shape and tier
// form a class. A plan holds GPUs for a gang until its victims, or its old size, have
// released them.
package scheduler
