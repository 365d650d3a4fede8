package machine

import (
	"time"

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/contact"
)

// Machine is the state machine of one lane's keeper. It holds all state of the lane and its current run, which
// changes only in Apply. It does no I/O and reads no clock, so the same events always produce the same actions.
type Machine struct {
	settings *settings
	clock    *clock

	// Each of these types owns a part of the state. See the package comment.
	out       *outbox
	status    *status
	contact   *contact.Contact
	readiness *readiness
	parking   *parking
	leaks     *leakDetector
	closer    *closer
	transfers *transfers

	// postponedStops holds stop events that arrived after the program had already exited. They wait until its run has
	// ended, but at most until postponedUntil.
	postponedStops []Event
	postponedUntil time.Time

	// These stateless types implement the transitions. They are listed from the lowest layer to the highest.
	stopper      *stopper
	loader       *loader
	finisher     *finisher
	checkpointer *checkpointer
	faults       *faultHandler
	admitter     *admitter
	switcher     *switcher
	monitor      *monitor
	watchdog     *watchdog
}

// clock holds the time of the event that is being applied.
type clock struct{ now time.Time }

func (c *clock) set(now time.Time) { c.now = now }

func (c *clock) Now() time.Time { return c.now }

// Apply applies one event, and returns the resulting actions.
func (m *Machine) Apply(now time.Time, e Event) []Action {
	m.clock.set(now)
	m.route(e)
	m.applyPostponedStops()
	return m.out.take()
}

func (m *Machine) route(e Event) {
	if stop, ok := e.(Stopping); ok {
		m.handleStopping(stop)
		return
	}
	if m.status.isPaused() && m.status.current().pause.postpone(e) {
		return
	}
	if m.switcher.consume(e) {
		return
	}
	switch e := e.(type) {
	case Ordered:
		m.handleOrder(e.Order)
	case Tick:
		m.tick()
	case Prepared:
		m.loader.handlePrepared(e.Err)
	case PinDiscarded:
		m.faults.handlePinDiscarded(e.Err)
	case RankMessage, ConnectionFailed, Exited:
		m.monitor.handleRankEvent(e)
	case Dispatched:
		m.monitor.handleDispatched(e)
	case SetupFailed:
		m.faults.handleSetupFailed(e)
	case Active:
		m.monitor.handleActive(e)
	case Prefetched:
		m.transfers.handlePrefetched(e)
	case CheckpointProgressed:
		m.transfers.handleCheckpointProgressed()
	case StoreWaiting:
		m.transfers.storeWaiting(e)
	case SaveObserved:
		m.checkpointer.handleSaveObserved(e)
	case Uploaded:
		m.checkpointer.handleUploaded(e)
	case Committed:
		m.checkpointer.handleCommitted(e)
	case MemberZeroEnded:
		m.finisher.handleMemberZeroEnded(e.Attempt)
	case Stored:
		m.finisher.handleStored(e)
	case RunKilled:
		m.stopper.handleRunKilled(e)
	case LockHeld:
		m.watchdog.lockHeld(e)
	case PauseFailed:
		m.watchdog.handlePauseFailed(e.Err)
	case Stopped:
		m.closer.handleStopped(e)
	case ProcessesGone:
		m.closer.handleProcessesGone()
	}
}

// State returns the state of the lane.
func (m *Machine) State() linkpb.LaneState { return m.status.laneState() }

// Hello returns the first message of each stream.
func (m *Machine) Hello() *linkpb.Admit {
	hello := m.status.hello()
	hello.Fence = link.FenceOf(m.contact.Term())
	return hello
}

// Replay returns the reports that gangd may have missed.
func (m *Machine) Replay() []*linkpb.KeeperReport {
	reports := m.parking.replay()
	if m.status.isIdle() && !m.status.isVacant() {
		reports = append(reports, m.loader.readyReport())
	}
	reports = append(reports, m.out.replay()...)
	r := m.status.current()
	if r != nil {
		reports = append(reports, r.replay()...)
	}
	if m.status.isPaused() {
		reports = append(reports, r.pause.report)
	}
	return append(reports, m.transfers.replay()...)
}

// WritableUntil returns the time until which the keeper may commit writes and deletions in the blob store.
func (m *Machine) WritableUntil() time.Time { return m.contact.WritableUntil() }

// HoldsResult reports whether the lane is closing because its runner failed after a successful run. The report of
// that success must then still reach gangd.
func (m *Machine) HoldsResult() bool {
	return m.closer.closesOnRunnerFailure() && m.out.retainsSuccess()
}
