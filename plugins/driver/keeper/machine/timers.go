package machine

import "time"

// timerKind names what the machine does when a timer is due.
type timerKind int

const (
	noTimer timerKind = iota
	admitTimer
	readyTimer
	modelsTimer
	leaseTimer
	graceTimer
	lockTimer
	abortTimer
	blameTimer
	maxRunTimer
	holdTimer
	exitTimer
)

type timer struct {
	kind timerKind
	at   time.Time
}

// consider keeps the earliest timer. On a tie, it keeps the one that was considered first. A zero time means never.
func (t *timer) consider(kind timerKind, at time.Time) {
	if !at.IsZero() && (t.kind == noTimer || at.Before(t.at)) {
		*t = timer{kind, at}
	}
}

// Deadline returns when the next Tick is due, or the zero time if none is.
func (m *Machine) Deadline() time.Time { return m.nextTimer().at }

// nextTimer returns the earliest timer of the current state.
func (m *Machine) nextTimer() timer {
	var next timer
	r := m.status.current()
	if m.status.isClosing() {
		if m.closer.isInGrace() {
			next.consider(graceTimer, m.watchdog.leaseEnd())
		}
		return next
	}
	next.consider(exitTimer, m.postponedUntil)
	if m.status.isPaused() {
		next.consider(lockTimer, r.pause.killAt())
		return next
	}

	next.consider(leaseTimer, m.watchdog.leaseEnd())
	if models := m.parking.models(); models != nil {
		next.consider(modelsTimer, models.Deadline())
	}
	switch sw, switching := m.parking.orderedSwitch(); {
	case m.status.isNew():
		next.consider(admitTimer, m.status.admitDeadline())
	case switching:
		next.consider(readyTimer, sw.Began.Add(m.settings.readyTimeout))
	case m.status.isLoading():
		next.consider(readyTimer, m.status.readyDeadline())
	case r == nil:
	case r.isAborting():
		next.consider(abortTimer, r.abort.deadline())
	case !r.lostPeers.isEmpty():
		next.consider(blameTimer, r.lostPeers.deadline())
	default:
		next.consider(maxRunTimer, m.watchdog.maxRunEnd(r))
		if r.saves.holdsRanks() {
			next.consider(holdTimer, m.contact.LeaseExpiresAt())
		}
	}
	return next
}

// tick fires the earliest timer, if it is due.
func (m *Machine) tick() {
	next := m.nextTimer()
	if m.clock.Now().Before(next.at) {
		return
	}
	r := m.status.current()
	switch next.kind {
	case admitTimer:
		m.admitter.timedOut()
	case readyTimer:
		m.loader.timedOut()
	case modelsTimer:
		m.switcher.advance()
	case leaseTimer:
		m.watchdog.handleLeaseExpired()
	case graceTimer:
		m.closer.endGrace()
	case lockTimer:
		m.watchdog.releaseLock(r)
	case abortTimer:
		m.stopper.abortTimedOut(r)
	case blameTimer:
		m.stopper.abortWithoutPeer(r)
	case maxRunTimer:
		m.closer.terminate("the gang reached max_run while gangd was unreachable")
	case holdTimer:
		r.saves.releaseHold()
	case exitTimer:
		m.exitOverdue()
	}
}
