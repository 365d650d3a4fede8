// Package coordinator is the leader's deterministic state machine.
//
// Core.Step takes the time and a list of inputs, and returns Effects: batches to commit, then actions to perform. The
// package has no clock, I/O or concurrency; package leader supplies them. View reads the state between two steps.
//
// # Structure
//
// Components in subpackages such as gangs, lanes and nodes own the state. This package has the transitions that
// involve several components, in three layers:
//
//   - Core routes each input, and applies deadlines.
//   - launcher starts attempts, watchdog monitors them, and admitter accepts gangs.
//   - stopper ends attempts and closes lanes, for Core, launcher and watchdog.
//
// No lower layer refers to Core, and each holds only the components that it uses. A component calls a higher layer
// only through a small interface that the component defines, such as checkpoints.Stopper or lanes.Gangs.
//
// A Gang or a Lane has only read methods, which return shallow copies. The owning component's transitions change a
// record and add it to the step's writes. Changes that a new leader can recover are stored with the record's next
// write; package simtest lists them. Deadlines are indexed, so a new deadline must be added to nextLaneCheck or
// nextGangCheck.
//
// # Health
//
// These parts decide what happens to one gang's attempt:
//
//   - Package liveness decides when a silent lane is suspect or lost, from its host's heartbeats and its keeper's
//     stream. Core gives up on a lost lane, which fails its gang's attempt.
//   - Package rankhealth detects hangs, stragglers and wrong results, from the ranks' step times, checksums and NaN
//     flags, or from an ordinary program's output. Package telemetry detects idle GPUs, from utilization samples. Both
//     only return findings.
//   - watchdog acts on those findings. It stops an attempt that hangs, sits idle or computes wrong results, and
//     migrates a gang off a straggler. It reports GPUs with wrong results to package health.
//   - Package failure is a table from the kind of failure to the party at fault and the response: spend a retry,
//     requeue, back off, hold the template or fail the gang. A verdict can make that gang avoid a node, but never
//     takes the node out of service.
//
// These parts decide which GPUs and nodes take new gangs:
//
//   - Package checks finds suspect nodes and GPUs, from network probes, test writes to the blob store, repeated
//     failures of unrelated gangs, and required check gangs. It reports them to package health. It also attributes a
//     failed attempt to an isolated node or a full disk.
//   - Package health quarantines GPUs, excludes nodes and withholds GPUs that await a required check. Its evidence
//     comes from package checks, wrong results, lanes that Nomad could not start, unkillable processes and operators.
//     A circuit breaker limits the removals that are only inferred.
//   - Package nodes computes each node's state and each GPU's health for the scheduler, which starts gangs only on
//     ready nodes and healthy GPUs. It applies package health's decisions. It also applies directly observed facts
//     without a decision, such as a drain, missed heartbeats, disk pressure or a failed GPU.
package coordinator
