// Package scheduler decides which gangs run, when and where, and which are preempted. It is a deterministic state
// machine: Apply takes an event and the time, and returns decisions. The agent, the simulator and the benchmarks run
// the same code. docs/start/tiers.md states the rules that users rely on, and docs/internals/scheduling.md follows an
// example through them.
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
// # Terms
//
// Gangs and runs:
//   - A run is an attempt that holds GPUs, and a seat is one member of a run.
//   - A size is one GPU count at which a gang can run, with its division into members.
//   - A shape is everything that determines where a gang fits: its sizes, model and constraints.
//   - A gang's home is the nodes that have the files of its last checkpoint.
//   - A gang's owners, or accounts, are its tenant and the tenant's organization.
//   - A pool is the lanes that have the same model loaded on the same number of GPUs.
//
// The queue:
//   - A line is a tier's pending gangs of one tenant, and a class is its pending gangs of one shape.
//   - A pass evaluates the pending gangs in order. Each gets its cheapest option: start, preempt or wait.
//   - A gang is blocked if it waits for GPUs, rather than for a quota, its user or a back-off.
//   - A tier's front is its first few blocked gangs, which may reserve GPUs. The first of them is its head.
//   - An organization's head is its first blocked gang within a guarantee.
//   - A gang backfills if it starts ahead of a blocked gang without delaying that gang's reservation.
//
// Taking GPUs from other gangs:
//   - A victim is a run that is stopped, shrunk or moved for another gang.
//   - A plan holds GPUs for a gang until its victims, or its own previous attempt, have released them.
//   - A review is a wider search for victims, which a gang gets every few minutes if it faces a long wait.
//   - Gangs take turns if they cannot run side by side, and so preempt each other alternately.
//   - A loan lets a run use GPUs that a pending gang, the lender, takes back at an agreed time.
//   - A flood is a lasting backlog in higher tiers, which shuts a lower tier out.
//   - A slice is the protected run time of a gang that min_share or the flood limit starts ahead of higher tiers.
//
// A trial is a tentative change to the cluster that a search rolls back afterwards (cluster.Cluster.Mark).
package scheduler
