package machine

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// An ordinary program's own exit decides its outcome. If a stop arrives after all ranks have exited, the stop is
// therefore postponed until those exits have been processed. The delay is only the time to hand over the run's files.

// exitTimeout limits how long a stop is postponed beyond the grace period. A process that hangs in the kernel may
// never be reaped.
const exitTimeout = 30 * time.Second

// IsStop reports whether an event would end a run early.
func IsStop(e Event) bool {
	switch e := e.(type) {
	case Stopped:
		return true
	case Ordered:
		return e.Order.GetCancel() != nil || e.Order.GetYield() != nil || e.Order.GetNotAdmitted() != nil
	}
	return false
}

// handleStopping applies a stop, or postpones it.
func (m *Machine) handleStopping(e Stopping) {
	r := m.status.current()
	if r == nil || !m.endsByItself(r, e.Exited) {
		m.route(e.Cause)
		return
	}
	if len(m.postponedStops) == 0 {
		m.postponedUntil = m.clock.Now().Add(m.settings.stopGrace() + exitTimeout)
	}
	m.postponedStops = append(m.postponedStops, e.Cause)
}

// endsByItself reports whether a run needs no further order to end.
func (m *Machine) endsByItself(r *run, exited []int) bool {
	if !m.status.isLive(r) || r.isAborting() || r.isFrozen() || r.isDispatching() {
		return false
	}
	if r.hasAllResults() {
		return true
	}
	return len(exited) == m.settings.ranks && slices.Contains(r.exitSeen, false)
}

// applyPostponedStops is called after each event. It applies the stops once all exits are processed, and any success
// is reported.
func (m *Machine) applyPostponedStops() {
	if len(m.postponedStops) == 0 {
		return
	}
	r := m.status.current()
	if r != nil && m.status.isLive(r) && (r.hasAllResults() || slices.Contains(r.exitSeen, false)) {
		return
	}
	m.releaseStops()
}

// exitOverdue applies the postponed stops after exitTimeout. A yield does not end a run that has all of its results,
// so exitOverdue closes the lane if such a run remains.
func (m *Machine) exitOverdue() {
	m.releaseStops()
	if r := m.status.current(); r != nil && m.status.isLive(r) && r.hasAllResults() {
		m.closer.terminate("the program has exited, but its run did not end")
	}
}

func (m *Machine) releaseStops() {
	stops := m.postponedStops
	m.postponedStops = nil
	m.postponedUntil = time.Time{}
	for _, e := range stops {
		m.route(e)
	}
}

// Outcome returns the reports that a leader needs to determine the outcome of the latest run.
func (m *Machine) Outcome() []*linkpb.KeeperReport { return m.out.replay() }
