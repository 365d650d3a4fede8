// Package handover decides when a leader steps down because it has lost a service that another agent still has.
package handover

import (
	"slices"
	"time"
)

const (
	// Poll is how often an agent calls Timer.Due.
	Poll = 5 * time.Second
	// firstWait lets the other agents notice and publish an outage that affects them too.
	firstWait = 15 * time.Second
)

// Outages are the services that an agent cannot use.
type Outages struct{ BlobStore, Nomad bool }

// String names the services.
func (o Outages) String() string {
	switch o {
	case Outages{}:
		return "none"
	case Outages{BlobStore: true}:
		return "the blob store"
	case Outages{Nomad: true}:
		return "Nomad"
	}
	return "Nomad and the blob store"
}

// worseThan reports whether o is a strict superset of other. The order is strict, so two agents with different
// outages do not hand over to each other in turn.
func (o Outages) worseThan(other Outages) bool {
	return o != other && (o.BlobStore || !other.BlobStore) && (o.Nomad || !other.Nomad)
}

// Timer schedules one agent's handovers. The wait doubles after each handover during an outage, so that leadership
// does not flap if the healthier agent cannot lead. The zero value is ready to use.
type Timer struct {
	since time.Time
	count int
}

// Due reports whether the agent should step down now. successors holds the outages of the agents that could replace
// it, and is empty unless this agent is the leader.
func (t *Timer) Due(now time.Time, own Outages, successors []Outages) bool {
	switch {
	case own == Outages{}:
		*t = Timer{}
	case !slices.ContainsFunc(successors, own.worseThan):
		t.since = time.Time{}
	case t.since.IsZero():
		t.since = now
	case now.Sub(t.since) >= firstWait<<t.count:
		t.since = time.Time{}
		t.count++
		return true
	}
	return false
}
