package checkpoints

import (
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/scheduler"
)

// Most training frameworks handle no signal, and save on their own schedule. For them, the leader keeps a passive
// checkpoint open until the program has saved, and then opens the next one.

const (
	// firstPollDelay is how long after its start an attempt is first checked for a signal handler and for unrequested saves.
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

// unrequested reports whether the members' new files are the program's own save.
func (b *saveBarrier) unrequested() bool {
	return b != nil && b.all(func(m *memberStatus) bool { return !m.Signalled || m.Unanswered })
}

// cannotSaveInTime reports whether waiting for a stop's deadline is pointless: the save could complete in time only
// through writes that the program was not asked for and has not started.
func (g *tracked) cannotSaveInTime(now time.Time) bool {
	b := g.saving.barrier
	if !g.mustStop() || !b.dormant(now) {
		return false
	}
	if g.saving.waitingFor() != "" {
		return true
	}
	if dueAt := b.quietFrom.Add(b.verdict.Due); b.verdict.Due > 0 && dueAt.After(now) && dueAt.Before(g.grace.by) {
		return false // the program is in the middle of its save
	}
	wholeAt := b.quietFrom.Add(b.verdict.Quiet)
	return wholeAt.After(now) && wholeAt.After(g.grace.by)
}

// dormant reports whether no member has a pending signal to respond to, and no member has written for a quiet period.
func (b *saveBarrier) dormant(now time.Time) bool {
	return b.all(func(m *memberStatus) bool {
		r := m.Evidence // nil while the member writes
		if r == nil || m.Signalled && !r.Declined {
			return false
		}
		changedAt := m.settledAt.Add(-r.Settle)
		return r.Changed == 0 || now.Sub(changedAt) >= saves.LongPause*r.Settle
	})
}

// selfSaving reports whether the program is known to save on its own schedule.
func (g *tracked) selfSaving() bool { return g.Newest() != nil && g.Newest().Unrequested }

// recordOwnSave dates a checkpoint to the time of the program's own save, because it does not include later work.
func (k *Manager) recordOwnSave(g *tracked, at time.Time) {
	k.markSaved(g, at)
	s := g.saving
	atStartup := g.OwnCheckpoint() == nil && at.Sub(g.RunBegan()) < plainInterval
	s.saved.Unrequested = !atStartup || g.selfSaving()
	if atStartup && s.barrier.passive {
		g.startupStep = s.step
	}
}

// schedulePassive schedules the collection of the program's next unrequested save as early as possible, unless the
// gang sets an interval.
func (g *tracked) schedulePassive(ended *saving, earliest time.Time) {
	if ended.barrier.unrequested() && (g.Spec().Checkpoint.Every == 0 || g.Newest() == nil) {
		g.passiveAt = earliest
	}
}

// awaitOwnSave handles an open checkpoint for which no signal is pending. It reports whether the caller has nothing
// more to do for the barrier.
func (k *Manager) awaitOwnSave(g *tracked) bool {
	s := g.saving
	b := g.saving.barrier
	if !b.all(func(m *memberStatus) bool { return m.Idle }) {
		return false
	}
	overdue := g.StopRequested() || g.RanFor(k.step.Now()) >= firstSaveWithin
	if overdue && g.Newest() == nil && g.CheckpointError() == "" {
		k.gangs.CheckpointFailed(g.Gang, "%sthe program must save to GANGD_CHECKPOINT_DIR%s", noCheckpointYet, b.missingHandler())
	}
	switch {
	case g.grace != nil && !g.grace.is(gracePatient):
		g.saving = nil
		k.endGrace(g, g.stopMode())
	case g.interruption != "":
		g.saving = nil
	default:
		s.began = k.step.Now()
		step.Postpone(&s.deadline, k.step.Now().Add(g.Spec().StallTimeout()))
	}
	return true
}

func (b *saveBarrier) missingHandler() string {
	if m := b.find(func(m *memberStatus) bool { return m.Unhandled != "" }); m != nil {
		return " (checkpoint_signal is not sent: " + m.Unhandled + "; if it saves on SIGTERM, set stop_signal, or pause it with -force)"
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

// updateWarning copies the first member's warning to the gang's status. A busy member reports no warning, so the
// warning is cleared only when all members have settled.
func (k *Manager) updateWarning(g *tracked) {
	b := g.saving.barrier
	warning := ""
	if m := b.find(func(m *memberStatus) bool { return m.Warning != "" }); m != nil {
		warning = step.Clip(m.Warning)
	} else if !b.all(func(m *memberStatus) bool { return m.Waiting == "" }) {
		return
	}
	if warning != g.CheckpointWarning() {
		k.gangs.WarnOfCheckpoint(g.Gang, warning)
		k.step.Notify(g.ID())
	}
}
