package lanes

import (
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// closeTimeout is how long a gang waits for a connected lane to close. The limit is needed because a process that
	// hangs in a system call can survive any kill. failedGPUCloseTimeout applies instead if one of the lane's GPUs
	// has failed.
	closeTimeout, failedGPUCloseTimeout = time.Minute, 3 * time.Second
	// releaseTimeout limits the wait for Nomad to count a closed lane's GPUs as free.
	releaseTimeout = 10 * time.Second
	// lateEventWindow is how long Nomad may send events about a deleted lane.
	lateEventWindow = time.Minute
)

// Retire prevents any reuse of a lane.
func (p *Pool) Retire(l *Lane) { l.health = max(l.health, laneRetired) }

// HandleGPUFailure retires a lane, and shortens its close deadline, because its runner may hang with the GPU. saveTime is
// added to the deadline, for a checkpoint in progress.
func (p *Pool) HandleGPUFailure(l *Lane, saveTime time.Duration) {
	p.Retire(l)
	l.closeBy = p.step.Now().Add(saveTime + failedGPUCloseTimeout)
}

// BeginClose orders a lane to close, and kills its ranks unless they have finished. It reports
// whether the lane is empty, because no keeper was ever admitted.
func (p *Pool) BeginClose(l *Lane, why string, run RunDisposition) (empty bool) {
	switch l.rec.State {
	case gang.LaneClosed:
		return false
	case gang.LaneLost:
		if l.Connected() {
			p.step.AddAction(msg.RefuseLane{To: l.Keeper(), Reason: "the lane was lost: " + l.rec.Why})
		}
		return false
	case gang.LaneClosing:
	default:
		p.edit(l).Why = step.Clip(why)
	}
	p.moveTo(l, gang.LaneClosing)
	p.SetCloseDeadline(l)
	switch {
	case !l.Connected():
		return l.rec.Allocation == ""
	case l.rec.Gang == "" || run == RunFinished:
		p.step.AddAction(msg.CloseLane{To: l.Keeper(), Reason: why})
	default:
		p.step.AddAction(msg.CancelRun{To: l.Keeper(), Run: l.Run(), Reason: why, Restarts: run == RunRestarts})
	}
	return false
}

// RunDisposition is what happens next to the gang whose lane closes.
type RunDisposition int

// The values of RunDisposition.
const (
	RunAborted  RunDisposition = iota // the gang fails or is cancelled
	RunFinished                       // the gang has succeeded
	RunRestarts                       // the gang will have another attempt
)

// SetCloseDeadline sets the close deadline, unless it is already set.
func (p *Pool) SetCloseDeadline(l *Lane) {
	if l.closeBy.IsZero() {
		l.closeBy = p.step.Now().Add(closeTimeout + l.killGrace)
	}
}

// MarkLost gives up on a lane's keeper. It reports false if the lane is already lost or closed.
func (p *Pool) MarkLost(l *Lane, why string) bool {
	if l.rec.State == gang.LaneLost || l.rec.State == gang.LaneClosed || !p.moveTo(l, gang.LaneLost) {
		return false
	}
	p.edit(l).Why = step.Clip(why)
	l.closeBy = time.Time{} // earlier orders may not have reached the keeper, so their deadline no longer applies
	p.Purge(l)
	if l.Connected() {
		p.startLease(l, 0)
	}
	return true
}

// Abandon records that a lane's processes have outlived the close deadline.
func (p *Pool) Abandon(l *Lane, why string) {
	p.edit(l).Why = step.Clip(why)
	l.health = laneAbandoned
}

// MarkClosed records that a lane's processes are gone. It reports false if the lane was already closed.
func (p *Pool) MarkClosed(l *Lane) bool {
	if l.rec.State == gang.LaneClosed || !p.moveTo(l, gang.LaneClosed) {
		return false
	}
	l.conn = keeperConn{}
	l.closedAt = p.step.Now()
	p.Purge(l)
	return true
}

// ClosedAt returns when this leader saw the lane close, or zero.
func (l *Lane) ClosedAt() time.Time { return l.closedAt }

// Release returns a closed lane's GPUs to the engine, and reports whether it did. It waits until Nomad
// counts them as free, because the next lane could not be placed before that.
func (p *Pool) Release(l *Lane) bool {
	nomadKnows := l.terminal || l.unlisted || l.purge == PurgeDone && l.stage < Allocated || p.step.Now().Sub(l.closedAt) >= releaseTimeout
	if l.Freed() || !nomadKnows {
		return false
	}
	p.ReportCold(l)
	p.freeGPUs(l)
	if l.rec.Gang != "" {
		p.engine.Report(scheduler.Release{Seat: l.seat()}, "free the GPUs of lane %s", l.rec.ID)
	}
	p.unblock(l)
	return true
}

// SuppressOrders marks a keeper as disconnected, so that it gets no orders. It is used for a keeper that runs newer
// work than the lane's record shows.
func (p *Pool) SuppressOrders(l *Lane) { l.conn = keeperConn{} }

// Disown calls closeLane to delete a lane's record, but leaves its job and its keeper running.
func (p *Pool) Disown(l *Lane, closeLane func(*Lane)) {
	l.purge = PurgeDone
	l.terminal = true
	closeLane(l)
	delete(p.deleted, l.rec.ID)
}

// CloseOverdue reports whether it is time to abandon a lane that was ordered to stop.
func (l *Lane) CloseOverdue(now time.Time) bool { return !l.Abandoned() && !now.Before(l.closeBy) }

// Delete deletes a closed lane if its GPUs are freed and its Nomad jobs are purged. Otherwise it does nothing.
func (p *Pool) Delete(l *Lane) {
	if l.purge == PurgeDone && l.holdings == gpusFreed {
		l.holdings = recordDeleted
		delete(p.byID, p.edit(l).ID)
		if at, known := p.position(l.rec.ID); known {
			p.sorted = slices.Delete(p.sorted, at, at+1)
		}
		p.deleted[l.rec.ID] = deletedLane{l.rec.Node, p.step.Now().Add(lateEventWindow)}
	}
}

// ExpireDeleted drops the deleted lanes for which Nomad can send no more events.
func (p *Pool) ExpireDeleted() {
	maps.DeleteFunc(p.deleted, func(_ gang.LaneID, l deletedLane) bool { return p.step.Now().After(l.until) })
}
