// Package coordinator is the leader's deterministic state machine.
//
// Core.Step takes the time and a list of inputs, and returns Effects: batches to
// commit, then actions to perform. The package has no clock, I/O or concurrency;
// package leader supplies them. View reads the state between two steps.
//
// Subpackages such as gangs, lanes and nodes own the state. This package has the
// transitions that span several owners, in three layers:
//
//   - Core routes each input, and applies deadlines.
//   - launcher starts attempts, watchdog monitors them, and admitter accepts gangs.
//   - stopper ends attempts and closes lanes, for Core, launcher and watchdog.
//
// No lower layer refers to Core, and each holds only the owners that it uses. An owner calls
// upward only through a small interface of its own, such as checkpoints.Stopper or lanes.Gangs.
//
// A Gang or a Lane has only read methods, which return shallow copies. The owner's transitions change a record
// and add it to the step's writes. Changes that a new leader can recover, which simtest lists, wait for the next write.
// Deadlines are indexed, so a new one belongs in nextLaneCheck or nextGangCheck.
package coordinator
