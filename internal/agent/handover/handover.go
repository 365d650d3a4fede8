// Package handover decides when a leader steps down because it cannot use a service that another agent can still use.
package handover

import (
	"slices"
	"time"
)

const (
	// Poll is how often an agent calls Timer.Due.
	Poll = 5 * time.Second
	// firstWait is how long a leader waits before its first handover in an outage. It lets the other agents notice
	// and publish an outage that affects them too.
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
	waitingSince time.Time
	handovers    int
}

// Due reports whether the agent should step down now. successors holds the outages of the agents that could replace
// it, and is empty unless this agent is the leader.
func (t *Timer) Due(now time.Time, own Outages, successors []Outages) bool {
	switch {
	case own == Outages{}:
		*t = Timer{}
	case !slices.ContainsFunc(successors, own.worseThan):
		t.waitingSince = time.Time{}
	case t.waitingSince.IsZero():
		t.waitingSince = now
	case now.Sub(t.waitingSince) >= firstWait<<t.handovers:
		t.waitingSince = time.Time{}
		t.handovers++
		return true
	}
	return false
}
