// Package scheduler decides which gangs run, when and where, and which are preempted. It is a deterministic state
// machine: Apply takes an event and the time, and returns decisions. The agent, the simulator and the benchmarks run
// the same code. docs/start/tiers.md states the rules that users rely on.
//
// This package applies the events, and runs passes over the queue (pass.go) until nothing changes. Each pass goes
// through the stages below. A package imports only the packages above it in this list:
//
//	contract       the configuration, gangs and decisions, which this package re-exports
//	shape          where a gang can run
//	state          the queue, the runs and the plans
//	entitlement    what tiers and tenants are owed under guarantees, min_share and fair share
//	protect        which runs a gang may stop, and from when
//	stage/admit    whether a gang is considered at all: quotas and back-off
//	stage/order    which gang is considered next
//	stage/place    starts on free GPUs, and the price of every option
//	stage/reserve  reservations, and loans of reserved GPUs
//	stage/resize   growth, shrinking and moves
//	stage/preempt  victims and their stops
//	preload        background loads of models
//	explain        why a gang is pending
//
// The packages cluster, placement, reservation, preemption, fairshare, warmpool and queue hold the data structures
// and searches that these use.
//
// All of these packages share some terms:
//   - A run is an attempt that holds GPUs, and a seat is one member of a run.
//   - A shape is everything that determines where a gang fits.
//   - A class is the pending gangs of one shape in a tier, and a line is the pending gangs of one tenant in a tier.
//   - A gang's turn is the point in a pass at which its options are evaluated.
//   - The front of a tier is its first few blocked gangs, which may reserve GPUs. The first of them is the tier's leader.
//   - A plan holds GPUs for a gang until its victims, or its own previous attempt, have released them.
//   - A trial is a tentative change to the cluster that is rolled back afterwards (cluster.Cluster.Mark).
package scheduler
