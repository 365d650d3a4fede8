package machine

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// writeWindow is how long after its last contact with the leader a keeper may change the blob
// store, which checks no fence. The leader waits at least as long before it replaces an attempt.
const writeWindow = 3 * time.Second

// contact is what a keeper knows of its connection to gangd.
type contact struct {
	// autonomous is true if the leader lets it run without a lease.
	autonomous bool
	// allowsPause is true if the leader resumes paused ranks.
	allowsPause bool
	lease       time.Duration
	agentAt     time.Time // the last renewal by any agent
	// confirmed is true if the agent on the current stream has admitted it, and still leads.
	confirmed bool
	// leaderAt is the leader's last renewal. Orders do not count: the leader also sends them to a host that it cannot hear.
	leaderAt time.Time
}

// renew takes a renewal or an admission, which the current leader may have sent.
func (m *Machine) renew(millis uint32, byLeader bool) {
	if m.admittedAt.IsZero() {
		return
	}
	c := &m.contact
	c.lease, c.agentAt = cmp.Or(time.Duration(millis)*time.Millisecond, link.Lease), m.now
	if byLeader && c.confirmed {
		c.leaderAt = m.now
	}
}

// WritableUntil is the time up to which the keeper may commit writes and deletions in the blob store.
func (m *Machine) WritableUntil() time.Time { return m.contact.leaderAt.Add(writeWindow) }

// HoldsResult reports whether the lane closes by itself after a run that succeeded.
func (m *Machine) HoldsResult() bool {
	succeeded := func(r *linkpb.KeeperReport) bool {
		return r.GetEnded().GetOutcome() == linkpb.Outcome_OUTCOME_SUCCEEDED
	}
	return m.contact.autonomous && m.ending != nil && m.ending.runnerFailed && !m.stopRequested && slices.ContainsFunc(m.critical, succeeded)
}

// working reports whether ranks are busy with a run.
func (m *Machine) working() bool { return m.run != nil && len(m.run.results) > 0 && !m.run.whole() }

// leaseEnd is when the lane is paused or killed for lack of contact; zero for never. A run with a writable
// volume stops before the leader starts its successor, so a follower's renewals do not count for it.
func (m *Machine) leaseEnd() time.Time {
	switch c := m.contact; {
	case m.admittedAt.IsZero():
	case !c.autonomous:
		return c.agentAt.Add(c.lease)
	case m.writesVolume && m.working():
		return c.leaderAt.Add(m.lostAfter())
	}
	return time.Time{}
}

// lostAfter is at least the lease, which outlasts a failover.
func (m *Machine) lostAfter() time.Duration {
	return max(time.Duration(m.run.order.GetLostAfterMillis())*time.Millisecond, m.contact.lease)
}

func (m *Machine) leaseExpired() {
	if m.canPause() {
		m.pause()
		return
	}
	reason := fmt.Sprintf("the lease expired: no contact with gangd for %v", m.contact.lease)
	if m.contact.autonomous {
		reason = fmt.Sprintf("no contact with gangd's leader for %v (lost_after), and the gang has a writable volume", m.lostAfter())
	}
	m.fail(ending{outcome: linkpb.Outcome_OUTCOME_LEASE_EXPIRED, reason: reason})
}

// aloneAt is when the keeper stops expecting orders, and applies the run's limits itself.
func (m *Machine) aloneAt() time.Time { return m.contact.leaderAt.Add(m.contact.lease) }

// maxRunEnd is when the keeper enforces max_run; zero for never. A leader would save a checkpoint first.
func (m *Machine) maxRunEnd() time.Time {
	if !m.working() || m.run.maxRun == 0 {
		return time.Time{}
	}
	end := m.run.began.Add(m.run.maxRun)
	return slices.MaxFunc([]time.Time{end, m.aloneAt()}, time.Time.Compare)
}
