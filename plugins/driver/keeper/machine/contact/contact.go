// Package contact tracks a keeper's contact with gangd's leader: the leader's term, and the time of its last lease renewal.
package contact

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// WriteWindow is how long a keeper may change the blob store after its last contact with the leader. The limit is
// needed because the store checks no fence. The leader waits at least as long before it replaces an attempt.
const WriteWindow = 3 * time.Second

// Contact is the state of a keeper's link. The zero value has had no contact with gangd.
type Contact struct {
	// protocol is the protocol version of the agent at the other end of the stream, or 0.
	protocol int
	term     gang.Sealed // the newest term in which an order was accepted
	lease    time.Duration
	// confirmed is true if the agent on the current stream has admitted the lane, and still leads.
	confirmed bool
	// leaderRenewedAt is the time of the leader's last lease renewal. Orders do not count as contact, because the
	// leader also sends them to a host from which it receives nothing.
	leaderRenewedAt time.Time
}

// Term returns the newest term in which an order was accepted.
func (c *Contact) Term() gang.Sealed { return c.term }

// Confirmed reports whether the leader has admitted the lane on the current stream.
func (c *Contact) Confirmed() bool { return c.confirmed }

// IsStale reports whether an order of a term must be refused.
func (c *Contact) IsStale(term gang.Sealed) bool { return term.Before(c.term.Fence) }

// AdoptTerm records the term of an order that is not stale, and reports whether the term is new.
func (c *Contact) AdoptTerm(term gang.Sealed) bool {
	isNew := c.term.Before(term.Fence)
	c.term = term
	return isNew
}

// HandleLeaderChange records a new stream or a change of leader. It does not adopt the term, which may belong to another
// installation.
func (c *Contact) HandleLeaderChange(protocol int) {
	c.confirmed = false
	c.protocol = protocol
}

// LeaderIgnoresUploads reports whether the leader would let a gang succeed before its node has uploaded its files.
func (c *Contact) LeaderIgnoresUploads() bool {
	return c.protocol != 0 && c.protocol < gang.DeliveryProtocol
}

// MarkAdmitted records the leader's admission. It does not renew the lease.
func (c *Contact) MarkAdmitted() { c.confirmed = true }

// MarkRefused records the leader's refusal to admit the lane, which ends the write window immediately.
func (c *Contact) MarkRefused() {
	c.confirmed = false
	c.leaderRenewedAt = time.Time{}
}

// Renew records a lease renewal that any agent has sent in a term. If millis is 0, the default lease applies.
func (c *Contact) Renew(now time.Time, millis uint32, term gang.Sealed) {
	c.lease = cmp.Or(time.Duration(millis)*time.Millisecond, link.Lease)
	if c.confirmed && term.Fence == c.term.Fence {
		c.leaderRenewedAt = now
	}
}

// LeaderRenewedAt returns the time of the leader's last renewal.
func (c *Contact) LeaderRenewedAt() time.Time { return c.leaderRenewedAt }

// LeaseExpiresAt returns when the keeper stops expecting orders, and applies the run's limits itself.
func (c *Contact) LeaseExpiresAt() time.Time { return c.leaderRenewedAt.Add(c.lease) }

// WritableUntil returns the time until which the keeper may commit writes and deletions in the blob store.
func (c *Contact) WritableUntil() time.Time { return c.leaderRenewedAt.Add(WriteWindow) }

// LostAfter returns a run's lost_after. It is at least as long as the lease, which outlasts a failover.
func (c *Contact) LostAfter(run *linkpb.Run) time.Duration {
	return max(time.Duration(run.GetLostAfterMillis())*time.Millisecond, c.lease)
}
