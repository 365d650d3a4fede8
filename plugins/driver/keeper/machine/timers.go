package machine

import (
	"fmt"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// timer is something that the machine does at a time, unless that is zero.
type timer struct {
	at   time.Time
	fire func(*Machine)
}

// nextTimer returns the earliest timer of the current state.
func (m *Machine) nextTimer() (next timer) {
	add := func(at time.Time, fire func(*Machine)) {
		if !at.IsZero() && (next.at.IsZero() || at.Before(next.at)) {
			next = timer{at, fire}
		}
	}
	if m.ending != nil {
		if m.ending.graceful {
			add(m.leaseEnd(), (*Machine).kill)
		}
		return next
	}
	if m.paused() {
		add(m.run.pause.killAt(), (*Machine).releaseLock)
		return next
	}
	add(m.leaseEnd(), (*Machine).leaseExpired)
	if models := m.parking.models; models != nil {
		add(models.deadline(), (*Machine).advanceModels)
	}
	switch {
	case m.state == linkpb.LaneState_LANE_STATE_NEW:
		add(m.admitBy, (*Machine).notAdmitted)
	case m.orderedSwitch() != nil:
		add(m.orderedSwitch().began.Add(m.readyTimeout), (*Machine).switchTimedOut)
	case m.state == linkpb.LaneState_LANE_STATE_LOADING:
		add(m.admittedAt.Add(m.readyTimeout), (*Machine).notReady)
	case m.run == nil:
	case m.run.leaving != nil:
		add(m.run.leaving.by, (*Machine).overdue)
	case m.run.peerLost != nil:
		add(m.run.blameBy, (*Machine).leaveWithoutPeer)
	default:
		add(m.maxRunEnd(), func(m *Machine) { m.terminate("the gang reached max_run while gangd was unreachable") })
		if m.run.held != 0 {
			add(m.aloneAt(), (*Machine).releaseHold)
		}
	}
	return next
}

// Deadline is when a Tick is due; zero for never.
func (m *Machine) Deadline() time.Time { return m.nextTimer().at }

func (m *Machine) tick() {
	if next := m.nextTimer(); !next.at.IsZero() && !m.now.Before(next.at) {
		next.fire(m)
	}
}

func (m *Machine) kill() {
	m.ending.graceful = false
	m.do(End{Signal: syscall.SIGKILL})
}

func (m *Machine) notAdmitted() {
	m.fail(ending{reason: fmt.Sprintf("gangd did not admit lane %s within %v; no runner was started", m.name, admitTimeout)})
}

func (m *Machine) notReady() {
	m.fail(ending{runnerFailed: true, reason: fmt.Sprintf("the runner was not ready after %v: ranks %s are missing; increase ready_timeout in the template's config if the weights take longer to load",
		m.readyTimeout, missing(m.ready))})
}
