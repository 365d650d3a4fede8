package link

import (
	"maps"
	"time"
)

// timeoutMemory is how long an agent must cause no timeout before the base timeout applies again.
const timeoutMemory = time.Minute

// timeouts lengthens the wait for an agent that is slow rather than dead. A connection costs far more than a
// heartbeat, so nodes that kept leaving an overloaded leader and returning would keep it overloaded.
type timeouts struct {
	base   time.Duration
	recent map[string]expiries // by address
	// overloadedAt is when an agent last announced an overload. It applies to all agents, because a successor will
	// have the same load, plus all the reconnections.
	overloadedAt time.Time
}

type expiries struct {
	count int
	last  time.Time
}

func (t *timeouts) count(address string) int {
	if e := t.recent[address]; time.Since(e.last) < timeoutMemory {
		return e.count
	}
	return 0
}

// after returns the timeout that applies after count expiries. It is capped so that a node reaches a frozen leader's
// successor before the successor gives up on the node's lanes, or considers itself cut off.
func (t *timeouts) after(count int) time.Duration {
	limit := t.base * 5 / 2
	if time.Since(t.overloadedAt) < timeoutMemory {
		return limit
	}
	return min(t.base*time.Duration(1+count), limit)
}

// connecting is the timeout for a stream's first message. It ignores one expiry, because followers
// send nodes back to a frozen leader until it has lost the lock.
func (t *timeouts) connecting(address string) time.Duration {
	return t.after(max(0, t.count(address)-1))
}

// connected is the timeout for each further message.
func (t *timeouts) connected(address string) time.Duration {
	return t.after(t.count(address))
}

// expired records a timeout. After an overload, only this agent keeps the long timeout, because long waits for
// several unreachable agents would add up.
func (t *timeouts) expired(address string) {
	count := t.count(address) + 1
	if time.Since(t.overloadedAt) < timeoutMemory {
		count = count + 2
		t.overloadedAt = time.Time{}
	}
	t.recent[address] = expiries{count, time.Now()}
}

// setLeader drops the timeout history of all other agents, since only a leader is worth waiting for. The address may be empty.
func (t *timeouts) setLeader(address string) {
	maps.DeleteFunc(t.recent, func(other string, _ expiries) bool { return other != address })
}
