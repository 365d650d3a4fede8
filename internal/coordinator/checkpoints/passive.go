package checkpoints

import (
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/scheduler"
)

// Most training frameworks handle no signal, and save on their own schedule. For them, the leader orders a passive
// checkpoint, which sends no signal. It stays open until the program has saved, and the leader then opens the next
// one.

const (
	// firstPollDelay is the time from an attempt's start until the first check for a signal handler and for unrequested saves.
	firstPollDelay = 10 * time.Second

	// firstSaveWithin is how long an attempt may run without any checkpoint before the gang's status warns of that.
	// Loading data and a first epoch can take most of this time.
	firstSaveWithin = time.Hour

	noCheckpointYet = "no checkpoint yet, so a failure would lose all work: "
)

// passiveDue reports whether it is time to look for the program's own saves.
func (g *tracked) passiveDue(now time.Time) bool {
	return !g.passiveAt.IsZero() && !now.Before(g.passiveAt) && g.AllKeepersKnown()
}

// unrequested reports whether the program wrote the members' new files on its own schedule, and not in response to a signal.
func (b *saveBarrier) unrequested() bool {
	return b != nil && b.all(func(status *memberStatus) bool { return !status.Signalled || status.Unanswered })
}

// cannotSaveInTime reports whether waiting for a stop's deadline is pointless. That is so if the save needs further
// writes to complete in time, and the program has neither started them nor been asked for them.
func (g *tracked) cannotSaveInTime(now time.Time) bool {
	b := g.saving.barrier
	if !g.mustStop() || !b.dormant(now) {
		return false
	}
	if g.saving.waitingFor() != "" {
		return true
	}
	if dueAt := b.quietFrom.Add(b.verdict.Due); b.verdict.Due > 0 && dueAt.After(now) && dueAt.Before(g.grace.deadline) {
		return false // the program is in the middle of its save
	}
	completeAt := b.quietFrom.Add(b.verdict.Quiet)
	return completeAt.After(now) && completeAt.After(g.grace.deadline)
}

// dormant reports whether every member is inactive: it has no signal to respond to, and has not written for
// saves.LongPause settle times.
func (b *saveBarrier) dormant(now time.Time) bool {
	return b.all(func(status *memberStatus) bool {
		r := status.Evidence // nil while the member writes
		if r == nil || status.Signalled && !r.Declined {
			return false
		}
		changedAt := status.settledAt.Add(-r.Settle)
		return r.Changed == 0 || now.Sub(changedAt) >= saves.LongPause*r.Settle
	})
}

// selfSaving reports whether the program is known to save on its own schedule.
func (g *tracked) selfSaving() bool {
	return g.NewestCheckpoint() != nil && g.NewestCheckpoint().Unrequested
}

// recordOwnSave records a save that the program made on its own schedule. The checkpoint gets the time of that save
// instead of the current time, because it does not include later work.
func (m *Manager) recordOwnSave(g *tracked, at time.Time) {
	m.markSaved(g, at)
	s := g.saving
	atStartup := g.OwnCheckpoint() == nil && at.Sub(g.RunBegan()) < ordinaryInterval
	s.saved.Unrequested = !atStartup || g.selfSaving()
	if atStartup && s.barrier.passive {
		g.startupStep = s.step
	}
}

// schedulePassive schedules the next passive checkpoint at the time earliest, if the checkpoint that has ended was
// unrequested. It does nothing if the gang sets an interval and already has a checkpoint.
func (g *tracked) schedulePassive(ended *saving, earliest time.Time) {
	if ended.barrier.unrequested() && (g.Spec().Checkpoint.Every == 0 || g.NewestCheckpoint() == nil) {
		g.passiveAt = earliest
	}
}

// awaitOwnSave handles an open checkpoint for which no signal is pending. It reports whether the caller has nothing
// more to do for the barrier.
func (m *Manager) awaitOwnSave(g *tracked) bool {
	s := g.saving
	b := g.saving.barrier
	if !b.all(func(status *memberStatus) bool { return status.Idle }) {
		return false
	}
	overdue := g.StopRequested() || g.RanFor(m.step.Now()) >= firstSaveWithin
	if overdue && g.NewestCheckpoint() == nil && g.CheckpointError() == "" {
		m.gangs.RecordCheckpointError(g.Gang, "%sthe program must save to GANGD_CHECKPOINT_DIR%s", noCheckpointYet, b.missingHandlerHint())
	}
	switch {
	case g.grace != nil && !g.grace.is(gracePatient):
		g.saving = nil
		m.endGrace(g, g.stopMode())
	case g.interruption != "":
		g.saving = nil
	default:
		s.began = m.step.Now()
		step.Postpone(&s.deadline, m.step.Now().Add(g.Spec().StallTimeout()))
	}
	return true
}

func (b *saveBarrier) missingHandlerHint() string {
	if status := b.find(func(status *memberStatus) bool { return status.Unhandled != "" }); status != nil {
		return " (checkpoint_signal is not sent: " + status.Unhandled + "; if it saves on SIGTERM, pause it with -force, or " +
			gang.SetCheckpointAttribute("stop_signal", "SIGTERM") + ")"
	}
	return ""
}

func (g *tracked) warnedOfNoCheckpoint() bool {
	return strings.HasPrefix(g.CheckpointError(), noCheckpointYet)
}

// stopMode returns whether the stop of an attempt that has nothing more to save counts as graceful or hard.
func (g *tracked) stopMode() scheduler.Mode {
	if g.OwnCheckpoint() != nil && (g.grace == nil || !g.grace.unsignalled) {
		return scheduler.Graceful
	}
	return scheduler.Hard
}

// updateWarning copies the first warning of any member to the gang's status. A member reports no warning while it
// writes, so the warning is cleared only when all members have settled.
func (m *Manager) updateWarning(g *tracked) {
	b := g.saving.barrier
	warning := ""
	if status := b.find(func(status *memberStatus) bool { return status.Warning != "" }); status != nil {
		warning = step.Clip(status.Warning)
	} else if !b.all(func(status *memberStatus) bool { return status.Waiting == "" }) {
		return
	}
	if warning != g.CheckpointWarning() {
		m.gangs.WarnOfCheckpoint(g.Gang, warning)
		m.step.Notify(g.ID())
	}
}
