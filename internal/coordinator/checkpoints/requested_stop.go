package checkpoints

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// A request to pause a gang, or to cancel it after a last save, is stored in the gang's record. Every tick derives
// the grace period from that record. The grace period therefore returns after a failover, and after a preemption that
// replaced it is cancelled.
//
// Like a drain, the request normally waits for the save (gracePatient). A forced request has a deadline, like a preemption.

const (
	// CauseRequested ends an attempt that is paused, or cancelled with a last save.
	CauseRequested scheduler.Cause = "requested"
	// lastSaveRetryInterval is the minimum time from the order of a last save that fails to the next order. It does
	// not apply to a forced request.
	lastSaveRetryInterval = time.Minute
)

var requestedStop = scheduler.Stop{Cause: CauseRequested}

func (g *grace) requested() bool { return g != nil && g.stop.Cause == CauseRequested }

// SavingOnRequest reports whether the attempt is in the grace period of a stop that a user requested.
func (m *Manager) SavingOnRequest(g *gangs.Gang) bool { return m.peek(g).grace.requested() }

// AdvanceRequestedStop orders the last save of a gang with a pending stop, and applies the request's deadline.
func (m *Manager) AdvanceRequestedStop(target *gangs.Gang) {
	if !target.StopRequested() {
		return
	}
	g := m.track(target)
	now := m.step.Now()
	request := target.PendingStop()
	deadline := time.UnixMilli(request.Deadline)
	switch {
	case g.grace.is(graceGPUFailed) || g.grace.is(graceMaxRun): // the attempt is about to end anyway
	case g.HasLastSave():
		m.stopper.Preempt(target, requestedStop, scheduler.Graceful)
	case !request.Force && !now.Before(deadline):
		m.gangs.StopTimedOut(target)
		m.CancelRequestedStop(target)
	case !request.Force:
		if g.grace == nil || g.grace.requested() && g.saving == nil && now.Sub(g.grace.began) >= lastSaveRetryInterval {
			m.saveOnRequest(g, gracePatient, deadline)
		}
	case g.mustStop() && g.grace.unsignalled && g.saving != nil: // EnforceDeadlines ends the attempt
	case !g.CanSave() || !now.Before(deadline) || g.mustStop() && g.saving == nil:
		m.stopper.Preempt(target, requestedStop, scheduler.Hard)
	case !g.mustStop():
		m.saveOnRequest(g, graceDeadline, deadline)
	case g.grace.requested():
		g.grace.deadline = deadline // the request may have been amended
	}
}

// saveOnRequest starts the grace period of a requested stop. It does nothing before a runner's first step, or after its last.
func (m *Manager) saveOnRequest(g *tracked, kind graceKind, deadline time.Time) {
	previous := g.grace
	inProgress := g.saving
	g.grace = &grace{kind: kind, stop: requestedStop, deadline: deadline, began: m.step.Now()}
	if kind == graceDeadline && !g.hasTimeToSave(deadline.Sub(m.step.Now())) && m.keepEarlierSave(g) {
		return
	}
	if !m.saveLast(g) {
		g.grace = previous
		return
	}
	g.grace.adopted = g.saving == inProgress
	if kind == gracePatient {
		g.grace.deadline = g.saving.deadline
	}
}

// needsNewerThan reports whether a requested stop must wait for another save. That is so if s is nil or predates the
// request, and the program can save again.
func (g *tracked) needsNewerThan(s *gang.Saved) bool {
	isLast := s != nil && s.At >= g.PendingStop().Since
	return g.grace.requested() && g.IsOrdinaryProgram() && !isLast && g.interruption == "" && (g.grace.adopted || g.grace.is(gracePatient))
}

// CancelRequestedStop lets an attempt continue, unless it has another reason to stop.
func (m *Manager) CancelRequestedStop(g *gangs.Gang) {
	if m.SavingOnRequest(g) {
		m.CancelStop(g)
	}
}
