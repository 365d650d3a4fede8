// Package contact owns what a keeper knows of gangd's leader: its term, its protocol, and the lease.
package contact

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// WriteWindow is how long after its last contact with the leader a keeper may change the blob
// store, which checks no fence. The leader waits at least as long before it replaces an attempt.
const WriteWindow = 3 * time.Second

// Mode is what the leader allows a lane to do without contact.
type Mode int

// The modes.
const (
	// Leased lanes close when the lease expires.
	Leased Mode = iota
	// Autonomous lanes run on. A run that can write shared storage is killed after lost_after.
	Autonomous
	// Pausable lanes are autonomous, but pause such a run, because the leader can resume it.
	Pausable
)

// Contact is the state of a keeper's link. The zero value has never heard from gangd.
type Contact struct {
	term     gang.Sealed // the newest that was obeyed
	protocol uint32      // the leader's
	mode     Mode
	lease    time.Duration
	// confirmed is true if the agent on the current stream has admitted the lane, and still leads.
	confirmed bool
	// agentAt is the last renewal by any agent.
	agentAt time.Time
	// leaderAt is the leader's last renewal. Orders do not count: the leader also sends them to a host that it cannot hear.
	leaderAt time.Time
}

// Term returns the newest term that was obeyed.
func (c *Contact) Term() gang.Sealed { return c.term }

// Protocol returns the leader's version of the link protocol.
func (c *Contact) Protocol() uint32 { return c.protocol }

// Mode returns the mode of the latest admission.
func (c *Contact) Mode() Mode { return c.mode }

// Confirmed reports whether the leader has admitted the lane on the current stream.
func (c *Contact) Confirmed() bool { return c.confirmed }

// IsStale reports whether an order of a term must be refused.
func (c *Contact) IsStale(term gang.Sealed) bool { return term.Before(c.term.Fence) }

// Adopt takes the term of an order that is not stale, and reports whether it is a new one.
func (c *Contact) Adopt(term gang.Sealed) bool {
	isNew := c.term.Before(term.Fence)
	c.term = term
	return isNew
}

// LeaderChanged takes a new stream or a change of leader. The term is not adopted, because
// it may be another installation's.
func (c *Contact) LeaderChanged(leader *linkpb.Leader, term gang.Sealed) {
	c.confirmed = false
	if leader.GetSelf() && !c.IsStale(term) {
		c.protocol = leader.GetProtocol()
	}
}

// Admitted takes the leader's admission. It does not renew the lease.
func (c *Contact) Admitted(a *linkpb.Admitted) {
	c.confirmed = true
	switch {
	case !a.GetAutonomous():
		c.mode = Leased
	case a.GetAllowsPause():
		c.mode = Pausable
	default:
		c.mode = Autonomous
	}
}

// Refused takes the leader's refusal to admit the lane, which ends the write window at once.
func (c *Contact) Refused() {
	c.confirmed = false
	c.leaderAt = time.Time{}
}

// Renew takes a renewal that any agent has sent in a term. Without millis, the default lease applies.
func (c *Contact) Renew(now time.Time, millis uint32, term gang.Sealed) {
	c.lease = cmp.Or(time.Duration(millis)*time.Millisecond, link.Lease)
	c.agentAt = now
	if c.confirmed && term.Fence == c.term.Fence {
		c.leaderAt = now
	}
}

// Lease returns the length of the latest lease.
func (c *Contact) Lease() time.Duration { return c.lease }

// LeaseEnd is when the lease expires, unless an agent renews it.
func (c *Contact) LeaseEnd() time.Time { return c.agentAt.Add(c.lease) }

// LeaderAt is the time of the leader's last renewal.
func (c *Contact) LeaderAt() time.Time { return c.leaderAt }

// AloneAt is when the keeper stops expecting orders, and applies the run's limits itself.
func (c *Contact) AloneAt() time.Time { return c.leaderAt.Add(c.lease) }

// WritableUntil is the time up to which the keeper may commit writes and deletions in the blob store.
func (c *Contact) WritableUntil() time.Time { return c.leaderAt.Add(WriteWindow) }

// LostAfter is a run's lost_after. It is at least the lease, which outlasts a failover.
func (c *Contact) LostAfter(run *linkpb.Run) time.Duration {
	return max(time.Duration(run.GetLostAfterMillis())*time.Millisecond, c.lease)
}
