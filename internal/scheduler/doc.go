// Package scheduler decides which gangs run, when and where, and which are preempted.
// It is a deterministic state machine: Apply takes an event and the time, and returns
// decisions. The agent, the simulator and the benchmarks run the same code.
// docs/scheduling.md states the rules.
//
// Engine.settle is one decision. It completes preemption plans, evacuates nodes, and
// gives each pending gang a turn, in which the gang starts, preempts or reserves.
// The stages are packages that know nothing of the engine:
//
//	cluster      nodes, topology, free GPUs and loaded models
//	queue        pending gangs in arrival order
//	fairshare    tenants' usage, which orders a tier (order.go)
//	placement    where a gang fits now (find.go)
//	preemption   which victims to stop (preempt.go, plan.go)
//	reservation  when a blocked gang can start (reserve.go, late.go)
//	warmpool     which weights stay loaded (warm.go, preempt_warm.go, models.go)
//
// A waiter is a pending gang, a run is an attempt that holds GPUs, and a seat is one
// member of a run. A shape is everything that determines where a gang fits. The gangs
// of one shape and tier form an equivalence class, which a pass can skip as a whole.
// A plan holds GPUs for a gang until its victims, or its old size, have released them.
package scheduler
