package machine

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// An ordinary program's own exit is final. A stop that finds all of its ranks ended therefore waits
// until the run has been judged by their exits, which takes no longer than handing over its files.

// exitTimeout bounds that wait, after the grace period. A process that hangs in the kernel may never be reaped.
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

// stopping applies a stop, or postpones it.
func (m *Machine) stopping(e Stopping) {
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
	if !m.status.isLive(r) || r.isLeaving() || r.isFrozen() || r.isDispatching() {
		return false
	}
	if r.hasAllResults() {
		return true
	}
	return len(exited) == m.settings.ranks && slices.Contains(r.exitSeen, false)
}

// applyPostponedStops follows each event. The stops wait until all exits are judged, and a success is reported.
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

// exitOverdue ends the wait. A yield would leave a run with all results to end by itself, so the lane closes.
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

// Outcome returns the reports about the latest run that a leader needs to judge it.
func (m *Machine) Outcome() []*linkpb.KeeperReport { return m.out.replay() }
