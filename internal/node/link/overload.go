package link

import (
	"net"
	"runtime"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// An agent that lacks CPU time considers nodes silent, and they consider it dead. The probes and reconnections that
// follow would keep it overloaded. As in memberlist's Lifeguard, the agent therefore monitors its own health. While
// it is overloaded, both sides send less often and wait longer.
const (
	// overloadLag is the average scheduling delay above which an agent is behind.
	overloadLag = 50 * time.Millisecond
	// overloadAfter is how long the agent must stay behind to count as overloaded. A garbage collection, or the
	// reconnections after a failover, finish sooner than that.
	overloadAfter = 5 * time.Second
	// maxLag caps each sample, so that one pause is not an overload.
	maxLag     = 5 * overloadLag
	lagSamples = 20
	// overloadHosts is the cluster size from which the link is a significant part of the load.
	overloadHosts = 100
	// overloadHold is how long the delay must stay low before the overload ends. The slowdown itself lowers the
	// delay, so with a shorter time the overload would keep ending and starting again.
	overloadHold = 2 * time.Minute
	// heartbeatSlowdown multiplies the heartbeat interval and SilentAfter during an overload.
	heartbeatSlowdown = 3
	// renewalSlowdown multiplies renewInterval during an overload. The product must stay below deadAfter, and below
	// the time for which a keeper may write after a renewal from the leader.
	renewalSlowdown = 2
	// catchUpTime is how long the agent must run without a stall before it trusts a host's silence.
	catchUpTime = 100 * time.Millisecond
	// recoveryTime is how long nodes may take to return to the normal heartbeat interval.
	recoveryTime = 5 * time.Second
	// acceptBatch is how many connections are accepted before other goroutines get their turn.
	acceptBatch = 32
)

// overloadDetector derives the agent's health from its scheduling delay.
type overloadDetector struct {
	lag time.Duration // moving average of the scheduling delay
	// behindSince is zero unless lag exceeds overloadLag.
	behindSince time.Time
	// stalledAt is the time of the last single delay above overloadLag.
	stalledAt       time.Time
	overloadedUntil time.Time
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
	d.lag += (min(lag, maxLag) - d.lag) / lagSamples
	if lag > overloadLag {
		d.stalledAt = now
	}
	switch {
	case d.lag <= overloadLag || len(s.hosts.known) < overloadHosts:
		d.behindSince = time.Time{}
	case d.behindSince.IsZero():
		d.behindSince = now
	case now.Sub(d.behindSince) >= overloadAfter:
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

// catchingUp reports whether the agent has just stalled, so that heartbeats may be waiting to be read.
// The caller holds s.mu.
func (s *Server) catchingUp(now time.Time) bool { return now.Sub(s.overload.stalledAt) < catchUpTime }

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

// yieldingListener leaves a burst of connections in the kernel's queue while the agent is busy.
// Thousands of concurrent handshakes would delay everything else, including the leader's heartbeats.
type yieldingListener struct {
	net.Listener
	accepted int
}

// Accept implements net.Listener. It is not safe for concurrent use.
func (l *yieldingListener) Accept() (net.Conn, error) {
	l.accepted++
	if l.accepted%acceptBatch == 0 {
		runtime.Gosched()
	}
	return l.Listener.Accept()
}
