// Package contact owns what a keeper knows of gangd's leader: its term, and when it was last heard.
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

// Contact is the state of a keeper's link. The zero value has never heard from gangd.
type Contact struct {
	// protocol is that of the agent at the other end of the stream, or 0.
	protocol int
	term     gang.Sealed // the newest that was obeyed
	lease    time.Duration
	// confirmed is true if the agent on the current stream has admitted the lane, and still leads.
	confirmed bool
	// leaderAt is the leader's last renewal. Orders do not count: the leader also sends them to a host that it cannot hear.
	leaderAt time.Time
}

// Term returns the newest term that was obeyed.
func (c *Contact) Term() gang.Sealed { return c.term }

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
func (c *Contact) LeaderChanged(protocol int) {
	c.confirmed = false
	c.protocol = protocol
}

// LeaderIgnoresUploads reports whether the leader would let a gang succeed before its node has uploaded its files.
func (c *Contact) LeaderIgnoresUploads() bool {
	return c.protocol != 0 && c.protocol < gang.DeliveryProtocol
}

// Admitted takes the leader's admission. It does not renew the lease.
func (c *Contact) Admitted() { c.confirmed = true }

// Refused takes the leader's refusal to admit the lane, which ends the write window at once.
func (c *Contact) Refused() {
	c.confirmed = false
	c.leaderAt = time.Time{}
}

// Renew takes a renewal that any agent has sent in a term. Without millis, the default lease applies.
func (c *Contact) Renew(now time.Time, millis uint32, term gang.Sealed) {
	c.lease = cmp.Or(time.Duration(millis)*time.Millisecond, link.Lease)
	if c.confirmed && term.Fence == c.term.Fence {
		c.leaderAt = now
	}
}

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
