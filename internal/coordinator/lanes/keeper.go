package lanes

import (
	"cmp"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// reconnectGrace is the minimum silence after which a lane is lost. A keeper stops writing to the blob store
	// within this time, so a lost lane cannot disturb its successor.
	reconnectGrace = 3 * time.Second
	// FailoverGrace replaces reconnectGrace until a keeper has reached the new leader.
	FailoverGrace = 10 * time.Second
	// replayTime is how long a keeper that has reconnected may take to report what happened while it was disconnected.
	replayTime = time.Second
	// deposedWithin is how long a leader that has lost contact to Consul may continue to renew leases.
	deposedWithin = 5 * time.Second
	// LeaseMargin is added to the lease before a silent lane's run counts as stopped.
	LeaseMargin = 3 * time.Second
)

// connState is the state of the stream from a lane's keeper.
type connState int

const (
	connNone    connState = iota // the stream was never opened, or the lane has closed
	connAwaited                  // the keeper has connected only to earlier leaders
	connUp
	connDown
)

// keeperConn tracks the stream from a lane's keeper.
type keeperConn struct {
	state connState
	since time.Time
	// resumed is true if the keeper was already running its gang when it opened the stream.
	resumed bool
	// pausedAt is zero unless the keeper has reported on this stream that its ranks are frozen.
	pausedAt time.Time
}

func (l *Lane) Connected() bool { return l.conn.state == connUp }

// Admit connects a keeper and returns its lane, or refuses the keeper and returns nil.
func (p *Pool) Admit(in msg.KeeperAdmit) *Lane {
	l := p.Get(in.Lane)
	if l.rec.Allocation == UnknownAllocation && l.rec.State == gang.LaneLost {
		p.edit(l).Allocation = in.Allocation // the ID was lost with the damaged record, and is needed to stop the keeper
	}
	switch {
	case l.rec.State == gang.LaneClosed:
		p.step.AddAction(msg.RefuseLane{To: in.Keeper, Reason: fmt.Sprintf("lane %s is closed: %s", l.rec.ID, l.rec.Why)})
		return nil
	case l.rec.Allocation == "" && l.rec.State == gang.LaneOpening:
		p.edit(l).Allocation = in.Allocation
		p.advanceTo(l, Admitted)
	case l.rec.Allocation != in.Allocation:
		p.step.AddAction(msg.RefuseLane{To: in.Keeper, Reason: fmt.Sprintf("lane %s is %s and belongs to allocation %q", l.rec.ID, l.rec.State, l.rec.Allocation)})
		return nil
	}
	p.connect(l, in)
	return l
}

// connect records what a keeper reports when it opens a stream.
func (p *Pool) connect(l *Lane, in msg.KeeperAdmit) {
	p.step.Lanes.Wake(l.rec.ID)
	l.conn = keeperConn{state: connUp, since: p.step.Now(), resumed: in.Run.Gang != "" && in.Run == l.Run()}
	l.address = in.Address
	l.protocol = in.Protocol
	l.canReset = in.CanReset
	l.lastRun = msg.Run{}
	l.ports = in.Ports
	l.stopTimeout = in.StopTimeout
	l.together.rendezvousPort = in.RendezvousPort
	// Earlier switch orders have either arrived or been lost.
	l.parking.target = ""
	l.parking.unconfirmed = nil
	if in.State == msg.KeeperIdle {
		l.lastRun = in.Run
	}
	if !l.rec.Admitted {
		r := p.edit(l)
		r.Admitted = true
		r.WritesVolume = in.WritesVolume
	}
	if in.LocalHost != l.rec.LocalHost {
		p.edit(l).LocalHost = in.LocalHost
	}
}

// Disconnect records that a keeper's stream has ended.
func (p *Pool) Disconnect(l *Lane) {
	if !l.Connected() {
		return
	}
	l.conn = keeperConn{state: connDown, since: p.step.Now()}
	if l.rec.State != gang.LaneLost { // the keeper of a lost lane is refused, so its lease was not renewed
		p.startLease(l, 0)
	}
}

// ObservePause records that a connected keeper waits for the order to resume.
func (p *Pool) ObservePause(l *Lane, in msg.KeeperPaused) {
	if l.Connected() && l.Run() == in.Run {
		l.conn.pausedAt = in.Since
	}
}

// WritesVolume reports whether the lane has a writable volume. Its keeper then pauses the ranks after LostAfter
// without a leader.
func (l *Lane) WritesVolume() bool { return l.rec.WritesVolume }

// MayWriteToFileServer reports whether the lane was ordered to run on a host with a writable network mount, and is
// not lost, closed or abandoned.
func (l *Lane) MayWriteToFileServer() bool {
	givenUp := l.rec.State == gang.LaneLost || l.rec.State == gang.LaneClosed || l.Abandoned()
	return !givenUp && l.order != OrderNone && !l.rec.LocalHost
}

// PausedAt returns when the lane's ranks were frozen, or zero unless they are known to be frozen.
func (l *Lane) PausedAt() time.Time { return l.conn.pausedAt }

// Resume orders a paused lane to continue, with the given max_run.
func (p *Pool) Resume(l *Lane, maxRun *time.Duration) {
	l.conn = keeperConn{state: connUp, since: p.step.Now(), resumed: true}
	p.step.AddAction(msg.AdmitLane{To: l.Keeper(), MaxRun: maxRun, Resume: true})
}

// LostAfter returns the lost_after of the lane's current attempt.
func (l *Lane) LostAfter() time.Duration {
	return time.Duration(l.rec.LostAfterMillis) * time.Millisecond
}

// ReconnectGrace returns how long the lane may be silent before it is lost, unless it has work that lost_after protects.
func (l *Lane) ReconnectGrace() time.Duration {
	if l.AwaitsReconnect() {
		return FailoverGrace
	}
	return reconnectGrace
}

// Lease returns how long a keeper runs its gang without contact with a leader; 0 is unlimited.
func (x *Index) Lease(l *Lane) time.Duration {
	switch {
	case !l.rec.Admitted: // the lane's record may be damaged, so give a keeper time to report
		return x.cfg.Lease
	case l.rec.WritesVolume && l.rec.Gang != "" && l.stage < Done:
		return max(l.LostAfter(), x.cfg.Lease) // the keeper computes the same value
	}
	return 0
}

// startLease computes when a keeper that receives no further renewals will have stopped its run. The keeper may still
// get one last renewal within the given time.
func (p *Pool) startLease(l *Lane, within time.Duration) {
	l.leaseEnd = time.Time{}
	if lease := p.Lease(l); lease > 0 {
		l.leaseEnd = p.step.Now().Add(within + lease + LeaseMargin)
	}
}

// LostAfter returns the lost_after for a gang's next attempt.
func (x *Index) LostAfter(g Gang) time.Duration {
	return cmp.Or(g.Spec().LostAfter, x.engine.Tier(g.Tier()).LostAfter, gang.DefaultLostAfter(g.Tier()))
}

// AwaitsReconnect reports whether the keeper has connected only to earlier leaders.
func (l *Lane) AwaitsReconnect() bool { return l.conn.state == connAwaited }

// ConnChanged returns when the keeper last connected or disconnected.
func (l *Lane) ConnChanged() time.Time { return l.conn.since }

// Replaying reports whether a keeper that has reconnected may still be reporting what happened while it was disconnected.
func (l *Lane) Replaying(now time.Time) bool {
	return !l.conn.pausedAt.IsZero() || l.conn.resumed && now.Sub(l.conn.since) < replayTime
}
