// Package scheduler decides which gangs run, when and where, and which are preempted.
// It is a deterministic state machine: Apply takes an event and the time, and returns
// decisions. The agent, the simulator and the benchmarks run the same code.
// docs/start/tiers.md states the rules that users rely on.
//
// This package applies the events, and takes each decision through the stages (pass.go) until
// nothing changes. A package imports only those above it in this list:
//
//	contract       the configuration, gangs and decisions, which this package re-exports
//	shape          where a gang can run
//	state          the queue, the runs and the plans
//	entitlement    what guarantees, min_share and fair share owe to whom
//	protect        which runs a gang may stop, and from when
//	stage/admit    whether a gang gets a turn: quotas and back-off
//	stage/order    whose turn it is
//	stage/place    starts on free GPUs, and the price of every option
//	stage/reserve  reservations, and loans of reserved GPUs
//	stage/resize   growth, shrinking and moves
//	stage/preempt  victims and their stops
//	preload        background loads of models
//	explain        why a gang is pending
//
// The packages cluster, placement, reservation, preemption, fairshare, warmpool and queue hold
// the data structures and searches that these use.
//
// A run is an attempt that holds GPUs, and a seat is one member of a run. A shape is
// everything that determines where a gang fits; the pending gangs of one shape and tier
// form a class. A plan holds GPUs for a gang until its victims, or its old size, have
// released them.
package scheduler
