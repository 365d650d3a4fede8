package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// connState is the state of the stream from a lane's keeper.
type connState int

const (
	connNone    connState = iota // not opened yet, or the lane has closed
	connAwaited                  // opened in an earlier term only
	connUp
	connDown
)

// keeperConn tracks the stream from a lane's keeper.
type keeperConn struct {
	state connState
	since time.Time
	// resumed is true if the keeper was already running its gang when it opened the stream.
	resumed bool
}

func (l *lane) connected() bool { return l.conn.state == connUp }

// connect records what a keeper reports when it opens a stream.
func (p *lanePool) connect(l *lane, in KeeperAdmit) {
	l.conn = keeperConn{state: connUp, since: p.now, resumed: in.Run.Gang != "" && in.Run == l.laneRun()}
	l.address, l.capabilities, l.ended = in.Address, in.Capabilities, Run{}
	l.ports = in.Ports
	l.parking.target, l.parking.unseen = "", nil // earlier orders have arrived or are lost
	if in.State == KeeperIdle {
		l.ended = in.Run
	}
	if autonomous := in.Capabilities.Has(gang.CapabilityAutonomy); autonomous != l.rec.Autonomous {
		l.rec.Autonomous, l.rec.WritesVolume = autonomous, in.WritesVolume
		p.touch(l)
	}
}

// disconnect records that a keeper's stream has ended.
func (p *lanePool) disconnect(l *lane) {
	if !l.connected() {
		return
	}
	l.conn = keeperConn{state: connDown, since: p.now}
	if l.rec.State != gang.LaneLost { // a refused keeper gets no renewal
		p.startLease(l, 0)
	}
}

func (l *lane) lostAfter() time.Duration {
	return time.Duration(l.rec.LostAfterMillis) * time.Millisecond
}

// lease is how long a keeper runs its gang without gangd; 0 is unlimited.
func (p *lanePool) lease(l *lane) time.Duration {
	switch {
	case !l.rec.Autonomous:
		return p.cfg.Lease
	case l.rec.WritesVolume && l.rec.Gang != "" && l.reached < partDone:
		return max(l.lostAfter(), p.cfg.Lease) // as in the keeper
	}
	return 0
}

// startLease records that the keeper gets its last renewal within the given time.
func (p *lanePool) startLease(l *lane, within time.Duration) {
	l.leaseEnd = zeroTime
	if lease := p.lease(l); lease > 0 {
		l.leaseEnd = p.now.Add(within + lease + leaseMargin)
	}
}

// laneHealth only gets worse.
type laneHealth int

const (
	laneHealthy   laneHealth = iota
	laneDoomed               // it will close, so no other gang may get it
	laneAbandoned            // its processes outlived the close deadline
)

func (l *lane) doom()           { l.health = max(l.health, laneDoomed) }
func (l *lane) doomed() bool    { return l.health >= laneDoomed }
func (l *lane) abandoned() bool { return l.health == laneAbandoned }

func (l *lane) abandon(why string) { l.health, l.rec.Why = laneAbandoned, clip(why) }

// awaitClose starts the close deadline, unless it is running.
func (l *lane) awaitClose(now time.Time) {
	if l.closeBy.IsZero() {
		l.closeBy = now.Add(closeWithin + l.killGrace)
	}
}

// closeOverdue reports whether it is time to abandon a lane that was told to stop.
func (l *lane) closeOverdue(now time.Time) bool { return !l.abandoned() && !now.Before(l.closeBy) }

// beginYield records the order to end the run and stay open.
func (l *lane) beginYield(now time.Time, why string) {
	l.order, l.why = orderYield, clip(why)
	l.closeBy = now.Add(closeWithin + l.killGrace)
}

// unseat is the reverse of seat.
func (l *lane) unseat(idleUntil time.Time) {
	l.rec.Gang, l.rec.Attempt, l.rec.Member, l.rec.LostAfterMillis = "", 0, 0, 0
	l.order, l.closeBy = orderNone, zeroTime
	l.reached, l.idleUntil = partReady, idleUntil
}

// purged records the result of a purge, and schedules a retry if it failed.
func (l *lane) purged(now time.Time, err error) {
	l.purge = purgeDone
	if err != nil {
		l.purge, l.purgeAt = purgeNone, now.Add(purgeAgain)
	}
}

// retryPurge repeats a failed purge when it is due.
func (p *lanePool) retryPurge(l *lane) {
	if !l.purgeAt.IsZero() && p.now.After(l.purgeAt) {
		l.purgeAt = zeroTime
		p.purge(l)
	}
}
