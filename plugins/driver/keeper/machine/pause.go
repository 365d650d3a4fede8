package machine

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// sharedLockLimit bounds a pause during which ranks hold a shared file lock, as readers of HDF5 and LMDB do.
// That rarely blocks a successor, unlike an exclusive lock.
const sharedLockLimit = 10 * time.Minute

type (
	// Pause is the action that freezes all processes of the lane. End kills them without a thaw.
	Pause struct {
		Run *linkpb.Run
		Why string
		At  time.Time
	}
	// LockHeld is the event that the ranks of the Pause at a time hold a file lock on shared storage.
	LockHeld struct {
		PausedAt  time.Time
		Path      string
		Exclusive bool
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
	lock   LockHeld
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
	m.do(Pause{r.order, why, m.now})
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

func (m *Machine) lockHeld(e LockHeld) {
	if m.paused() && e.PausedAt.Equal(m.run.pause.since) {
		m.run.pause.lock = e
	}
}

// killAt is when the ranks are killed to release their lock; zero for never.
func (p *pause) killAt() time.Time {
	if p.lock.Path == "" || p.lock.Exclusive {
		return p.lock.PausedAt
	}
	return p.since.Add(sharedLockLimit)
}

func (m *Machine) releaseLock() {
	m.fail(ending{outcome: linkpb.Outcome_OUTCOME_LEASE_EXPIRED,
		reason: fmt.Sprintf("no contact with gangd's leader for %v, and the paused ranks' lock on %s could block the next attempt",
			(m.lostAfter() + m.now.Sub(m.run.pause.since)).Round(time.Second), m.run.pause.lock.Path)})
}

func (m *Machine) pauseFailed(err error) {
	m.fail(ending{outcome: linkpb.Outcome_OUTCOME_LEASE_EXPIRED,
		reason: fmt.Sprintf("failed to pause or resume the gang, which can write shared storage, during an outage of gangd: %v", err)})
}
