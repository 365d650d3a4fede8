// Package machine is the deterministic state machine of a keeper.
//
// Machine.Apply takes the time and an event, and returns actions, which package keeper performs. The package has no
// clock, I/O or concurrency.
//
// Each piece of state has one owner, and only the owner's methods change it:
//
//	status           the lane's state, the gang that it is prepared for, and its current run
//	run              the phase of one run, and the progress and results of its ranks
//	contact.Contact  the leader's term and protocol, and the lease
//	readiness        which ranks are ready, their model's digest, and their timings
//	parking          whether the runner parks models, and the reports about them
//	modelset.Set     the lane's models and their memory budget
//	leakDetector     the runner's memory from run to run
//	transfers        the prefetch, and the latest wait for storage
//	closer           why the lane closes
//	outbox           the actions of one event, and the reports to replay after a reconnect
//
// A run contains more owners, which last as long as the run:
//
//	saves               the shards and manifests that are being uploaded
//	savesignal.Tracker  the checkpoint signals of protocol "none"
//	abort               which ranks have stopped after a yield, and the deadline
//	lostPeers           the ranks that have lost a peer
//	worker              the exits that are withheld during the wait for member 0
//	pause               the events and the file lock of frozen ranks
//
// Transitions that span several owners are implemented by stateless types, in layers. From the top:
//
//   - Machine routes each event and order, and applies deadlines.
//   - admitter prepares the lane and starts runs, switcher changes its model, monitor handles the
//     ranks' messages, and watchdog acts when contact with gangd is lost.
//   - faultHandler handles the ranks' errors and exits, and checkpointer handles saves and commits.
//   - loader makes the lane ready, and finisher stores the result of a run.
//   - stopper ends a run and keeps the lane.
//
// A type calls only types in lower layers, holds only the types that it uses, and passes information upward only as
// return values. Every layer can call closer. A new deadline belongs in timers.go.
package machine
