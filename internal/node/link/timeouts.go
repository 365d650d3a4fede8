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
	recent map[string]expiries // keyed by agent address
	// overloadedAt is when an agent last announced an overload. It applies to all agents, because a successor will
	// have the same load, plus all the reconnections.
	overloadedAt time.Time
}

// expiries counts the recent timeouts of streams to one agent.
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

// afterExpiries returns the timeout for an agent that has recently timed out count times. The timeout is capped, so
// that a node reaches a frozen leader's successor in time. Otherwise the successor would give up on the node's lanes,
// or consider itself cut off.
func (t *timeouts) afterExpiries(count int) time.Duration {
	limit := t.base * 5 / 2
	if time.Since(t.overloadedAt) < timeoutMemory {
		return limit
	}
	return min(t.base*time.Duration(1+count), limit)
}

// firstMessage returns the timeout for a stream's first message. It ignores one expiry, because followers send nodes
// back to a frozen leader until it has lost the lock.
func (t *timeouts) firstMessage(address string) time.Duration {
	return t.afterExpiries(max(0, t.count(address)-1))
}

// nextMessage returns the timeout for each further message.
func (t *timeouts) nextMessage(address string) time.Duration {
	return t.afterExpiries(t.count(address))
}

// recordExpiry records a timeout. After an overload, only this agent keeps the long timeout, because long waits for
// several unreachable agents would add up.
func (t *timeouts) recordExpiry(address string) {
	count := t.count(address) + 1
	if time.Since(t.overloadedAt) < timeoutMemory {
		count += 2
		t.overloadedAt = time.Time{}
	}
	t.recent[address] = expiries{count, time.Now()}
}

// setLeader drops the timeout history of all other agents, since only a leader is worth waiting for. The address may be empty.
func (t *timeouts) setLeader(address string) {
	maps.DeleteFunc(t.recent, func(other string, _ expiries) bool { return other != address })
}
