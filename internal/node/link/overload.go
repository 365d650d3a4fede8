package link

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// An agent that lacks CPU time considers nodes silent, and they consider it dead. The probes and reconnections that
// follow would keep it overloaded. As in memberlist's Lifeguard, the agent therefore monitors its own health. While
// it is overloaded, both sides send less often and wait longer.
const (
	// An agent is behind while its scheduling delay exceeds overloadLag, or while overloadLatePercent of the hosts'
	// latest messages came late. Those reveal delays that the agent cannot measure itself, as in the kernel or the
	// network. A host that has failed sends nothing, so it does not count.
	overloadLag         = 50 * time.Millisecond
	overloadLatePercent = 20
	// overloadAfter is how long the agent must have been behind to count as overloaded. It is longer than a garbage
	// collection. It is shorter than deadAfter, because nodes that time out and reconnect multiply the load.
	overloadAfter = 2 * time.Second
	// recoveryDivisor is how much less the time counts in which the agent keeps up. An overloaded agent catches up
	// for a moment every few seconds, and that must not restart the count.
	recoveryDivisor = 4
	// maxSampleTime caps each sample, so that one pause is not an overload.
	maxSampleTime = 500 * time.Millisecond
	// overloadHosts is the cluster size from which the link is a significant part of the load.
	overloadHosts = 100
	// overloadHold is how long the agent must keep up before the overload ends. The slowdown itself lowers the
	// load, so with a shorter time the overload would keep ending and starting again.
	overloadHold = 2 * time.Minute
	// heartbeatSlowdown multiplies the heartbeat interval and SilentAfter during an overload.
	heartbeatSlowdown = 3
	// renewalSlowdown multiplies renewInterval during an overload. The product must stay below deadAfter, and below
	// the time for which a keeper may write after a renewal from the leader.
	renewalSlowdown = 2
	// catchUpTime is how long the agent must keep up before it trusts a host's silence.
	catchUpTime = 100 * time.Millisecond
	// recoveryTime is how long nodes may take to return to the normal heartbeat interval.
	recoveryTime = 5 * time.Second
)

// overloadDetector derives the agent's health from how often it is behind.
type overloadDetector struct {
	sampledAt time.Time
	// behindFor grows while the agent is behind, up to overloadAfter, and shrinks while it keeps up.
	behindFor time.Duration
	// behindAt is when the agent was last behind.
	behindAt        time.Time
	overloadedUntil time.Time
}

// record adds a sample, which stands for the time since the previous one.
func (d *overloadDetector) record(now time.Time, behind bool) {
	elapsed := min(now.Sub(d.sampledAt), maxSampleTime)
	d.sampledAt = now
	if !behind {
		d.behindFor = max(0, d.behindFor-elapsed/recoveryDivisor)
		return
	}
	d.behindAt = now
	d.behindFor = min(d.behindFor+elapsed, overloadAfter)
}

// Overloaded reports whether this agent has slowed down the link because it cannot keep up.
func (s *Server) Overloaded() bool {
	leader, _ := s.currentLeader()
	return leader.Overloaded
}

// recordLag updates the overload state. Streams announce a change with their next renewal.
func (s *Server) recordLag(now time.Time, lag time.Duration) {
	s.mu.Lock()
	d := &s.overload
	large := len(s.hosts.known) >= overloadHosts
	manyLate := large && 100*s.hosts.heardLate > overloadLatePercent*len(s.hosts.known)
	d.record(now, lag > overloadLag || manyLate)
	if large && d.behindFor == overloadAfter {
		d.overloadedUntil = now.Add(overloadHold)
	}
	wasOverloaded := s.leader.Overloaded
	isOverloaded := now.Before(d.overloadedUntil)
	if isOverloaded != wasOverloaded {
		s.leader = proto.CloneOf(s.leader) // streams share the old message
		s.leader.Overloaded = isOverloaded
	}
	s.mu.Unlock()
	switch {
	case isOverloaded && !wasOverloaded:
		s.log.Warn("the agent is overloaded; slowing down node heartbeats", "silent_after", heartbeatSlowdown*s.silentAfter)
	case wasOverloaded && !isOverloaded:
		s.log.Info("the agent is no longer overloaded")
	}
}

// silenceLimit returns how long a host may send nothing before it counts as silent. The caller holds s.mu.
func (s *Server) silenceLimit(now time.Time) time.Duration {
	if now.Before(s.overload.overloadedUntil.Add(recoveryTime)) {
		return heartbeatSlowdown * s.silentAfter
	}
	return s.silentAfter
}

// catchingUp reports whether the agent has just been behind, so that heartbeats may be waiting to be read.
// The caller holds s.mu.
func (s *Server) catchingUp(now time.Time) bool { return now.Sub(s.overload.behindAt) < catchUpTime }

// effectiveSilenceLimit is like silenceLimit, but returns the longer overload limit while the agent is catching up.
func (s *Server) effectiveSilenceLimit(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.catchingUp(now) {
		return heartbeatSlowdown * s.silentAfter
	}
	return s.silenceLimit(now)
}

// renewalPeriod returns the time until the next renewal.
func (s *Server) renewalPeriod(announced *linkpb.Leader) time.Duration {
	if announced.Overloaded {
		return renewalSlowdown * s.renewEvery
	}
	return s.renewEvery
}
