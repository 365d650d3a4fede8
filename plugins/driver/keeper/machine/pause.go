package machine

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

type (
	// Pause is the action that freezes all processes of the lane. End kills them without a thaw.
	Pause struct {
		Run *linkpb.Run
		Why string
	}
	// Resume is the action that thaws them.
	Resume struct{ After time.Duration }
	// PauseFailed is the event that a Pause or a Resume has failed.
	PauseFailed struct{ Err error }
)

// pause is the state of a run on shared storage whose lease has expired. A successor may exist,
// so only the leader can let it continue.
type pause struct {
	since  time.Time
	report *linkpb.KeeperReport
	// postponed are the events that need running processes. Frozen ranks cause no more.
	postponed []Event
}

func (m *Machine) paused() bool { return m.run != nil && m.run.pause != nil && m.ending == nil }

// canPause is false for a run that has not started or is being stopped, which has no work to lose.
func (m *Machine) canPause() bool {
	return m.contact.autonomous && m.contact.allowsPause && m.working() && m.run.accepted && m.run.leaving == nil && m.run.peerLost == nil
}

func (m *Machine) pause() {
	r := m.run
	report := &linkpb.Paused{Gang: r.order.GetGang(), Attempt: r.order.GetAttempt(), SinceUnixMillis: m.now.UnixMilli()}
	r.pause = &pause{since: m.now, report: &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Paused{Paused: report}}}
	why := fmt.Sprintf("no contact with gangd's leader for %v (lost_after, at least 15s), and the gang can write shared storage", m.lostAfter())
	m.do(Pause{r.order, why})
	m.giveUp() // frozen files would look settled
	m.do(Report{r.pause.report})
	m.tell("Paused: %s", why)
}

func (m *Machine) resume() {
	p := m.run.pause
	m.run.pause = nil
	after := m.now.Sub(p.since).Round(time.Second)
	m.do(Resume{after})
	m.tell("Resumed after %v", after)
	for _, e := range p.postponed {
		m.apply(e)
	}
}

// postpone reports whether it has kept an event until the pause ends.
func (m *Machine) postpone(e Event) bool {
	if !m.paused() {
		return false
	}
	switch e := e.(type) {
	case Said, Broke, Exited, MemberZeroEnded:
	case Ordered:
		if e.Order.GetSave() == nil && e.Order.GetComplete() == nil {
			return false
		}
	default:
		return false
	}
	m.run.pause.postponed = append(m.run.pause.postponed, e)
	return true
}

func (m *Machine) pauseFailed(err error) {
	m.fail(ending{outcome: linkpb.Outcome_OUTCOME_LEASE_EXPIRED,
		reason: fmt.Sprintf("failed to pause or resume the gang, which can write shared storage, during an outage of gangd: %v", err)})
}
