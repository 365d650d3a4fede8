// Package machine is the deterministic state machine of a keeper.
//
// Machine.Apply takes the time and an event, and returns actions, which package keeper performs.
// The package has no clock, I/O or concurrency.
//
// Each piece of state has one owner, and only the owner's methods change it:
//
//	status           the lane's state, the gang that it is prepared for, and its current run
//	run              the phase of one run, and the progress and results of its ranks
//	contact.Contact  the leader's term and protocol, and the lease
//	readiness        which ranks are ready, their model's digest, and their timings
//	parking          the runner's offer to park, and the reports about models
//	modelset.Set     the lane's models and their memory budget
//	leakDetector     the runner's memory from run to run
//	transfers        the prefetch, and the latest wait for storage
//	closer           why the lane closes
//	outbox           the actions of one event, and the reports to replay after a reconnect
//
// A run has further owners, which end with it:
//
//	saves               the shards and manifests that are being uploaded
//	savesignal.Tracker  the checkpoint signals of protocol "none"
//	leaving             which ranks have stopped after a yield, and the deadline
//	lostPeers           the ranks that have lost a peer
//	worker              what a member waits for from member 0
//	pause               the events and the file lock of frozen ranks
//
// The transitions that span several owners have no state of their own. From the top:
//
//   - Machine routes each event and order, and applies deadlines.
//   - admitter prepares the lane and starts runs, switcher changes its model, monitor takes the
//     ranks' messages, and watchdog acts when contact with gangd is lost.
//   - faultHandler takes the ranks' errors and exits, and checkpointer takes saves and commits.
//   - loader makes the lane ready, and finisher stores the result of a run.
//   - stopper ends a run and keeps the lane.
//
// A type calls only types below it, holds only those that it uses, and passes anything upward as
// a return value. Every layer can call closer. A new deadline belongs in timers.go.
package machine
