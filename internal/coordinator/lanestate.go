package coordinator

import "time"

// connState is the state of the stream from a lane's keeper.
type connState int

const (
	connNone connState = iota // not opened yet, or the lane has closed
	connUp
	connDown // broken; the keeper is expected to reconnect
)

// keeperConn tracks the stream from a lane's keeper.
type keeperConn struct {
	state       connState
	reconnectBy time.Time // in connDown
}

func (k *keeperConn) open()             { *k = keeperConn{state: connUp} }
func (k *keeperConn) close()            { *k = keeperConn{state: connNone} }
func (k *keeperConn) lose(by time.Time) { *k = keeperConn{state: connDown, reconnectBy: by} }

// expected reports whether the keeper still has time to reconnect.
func (k *keeperConn) expected(now time.Time) bool {
	return k.state == connDown && now.Before(k.reconnectBy)
}

// overdue reports whether the keeper has failed to reconnect in time.
func (k *keeperConn) overdue(now time.Time) bool {
	return k.state == connDown && now.After(k.reconnectBy)
}

func (l *lane) connected() bool { return l.conn.state == connUp }

// connect records what a keeper reports when it opens a stream.
func (l *lane) connect(in KeeperAdmit) {
	l.conn.open()
	l.address, l.capabilities, l.ended = in.Address, in.Capabilities, Run{}
	if in.State == KeeperIdle {
		l.ended = in.Run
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
	l.rec.Gang, l.rec.Attempt, l.rec.Member, l.rec.Why = "", 0, 0, ""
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
