package coordinator

import (
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Most training frameworks handle no signal, and save on a schedule of their own. For them the
// leader keeps a checkpoint open until the program has saved, and then opens the next.

const (
	// firstLook is when an attempt is first checked for a signal handler and for saves of its own.
	firstLook = 10 * time.Second

	noCheckpointYet = "no checkpoint yet, so a preemption would lose all work: "
)

// passiveDue reports whether it is time to look for the program's own saves.
func (g *entry) passiveDue(now time.Time) bool {
	return !g.passiveAt.IsZero() && !now.Before(g.passiveAt) && g.allKeepers(gang.CapabilityCheckpointTrees)
}

// unrequested reports whether the members' new files are the program's own save.
func (b *saveBarrier) unrequested() bool {
	return b != nil && b.all(func(m *KeeperSaveStatus) bool { return !m.Signalled || m.Unanswered })
}

// selfSaving reports whether the program is known to save on its own schedule.
func (g *entry) selfSaving() bool { return g.rec.Newest() != nil && g.rec.Newest().Unrequested }

// noteOwnSave dates a checkpoint by the program's save, because it lacks the work since.
func (k *checkpointer) noteOwnSave(g *entry, at time.Time) {
	k.noteSaved(g, at)
	s, atStartup := g.saving, g.ownCheckpoint() == nil && at.Sub(g.runBegan) < muteEvery
	s.of.Unrequested = !atStartup || g.selfSaving()
	if atStartup && s.barrier.passive {
		g.startupStep = s.step
	}
}

// schedulePassive has the program's next own save collected at once, unless the gang sets an interval.
func (g *entry) schedulePassive(ended *saving, earliest time.Time) {
	if ended.barrier.unrequested() && (g.spec.Checkpoint.Every == 0 || g.rec.Newest() == nil) {
		g.passiveAt = earliest
	}
}

// awaitOwnSave handles an open checkpoint for which no signal is pending. It reports whether
// the barrier has nothing more to do.
func (k *checkpointer) awaitOwnSave(g *entry) bool {
	s, b := g.saving, g.saving.barrier
	if !s.hold && b.find(func(m *KeeperSaveStatus) bool { return m.HasHandler }) != nil {
		if g.saving = nil; g.warnedOfNoCheckpoint() { // the next periodic signal requests a save
			k.noteError(g, "")
		}
		return true
	}
	if !b.all(func(m *KeeperSaveStatus) bool { return m.Idle }) {
		return false
	}
	if g.rec.Newest() == nil && g.rec.CheckpointError == "" && !g.warnedOfSlowFirstSave() {
		k.noteError(g, "%sthis is normal until the program first saves to GANGD_CHECKPOINT_DIR%s", noCheckpointYet, b.missingHandler())
	}
	switch {
	case g.grace != nil && !g.grace.is(gracePatient):
		g.saving = nil
		k.endGrace(g, g.stopMode())
	case g.interruption != "":
		g.saving = nil
	default:
		s.began = k.now
		postpone(&s.by, k.now.Add(g.spec.StallTimeout()))
	}
	return true
}

func (b *saveBarrier) missingHandler() string {
	if m := b.find(func(m *KeeperSaveStatus) bool { return m.Unhandled != "" }); m != nil {
		return " (checkpoint_signal is not sent: " + m.Unhandled + ")"
	}
	return ""
}

func (g *entry) warnedOfNoCheckpoint() bool {
	return strings.HasPrefix(g.rec.CheckpointError, noCheckpointYet)
}

// warnOfSlowFirstSave says early what the first checkpoint waits for. It may yet succeed, so this is no error.
func (k *checkpointer) warnOfSlowFirstSave(g *entry, why string) {
	if g.rec.CheckpointWarning = clip(noCheckpointYet + why); g.warnedOfNoCheckpoint() {
		g.rec.CheckpointError = ""
	}
	k.act(Changed{g.rec.ID})
}

func (g *entry) warnedOfSlowFirstSave() bool {
	return strings.HasPrefix(g.rec.CheckpointWarning, noCheckpointYet)
}

// stopMode describes the end of an attempt that has nothing more to save.
func (g *entry) stopMode() scheduler.Mode {
	if g.ownCheckpoint() != nil {
		return scheduler.Graceful
	}
	return scheduler.Hard
}

// noteWarning shows the first member's warning. A busy member reports none, so only a
// settled gang clears it.
func (k *checkpointer) noteWarning(g *entry) {
	b, warning := g.saving.barrier, ""
	if m := b.find(func(m *KeeperSaveStatus) bool { return m.Warning != "" }); m != nil {
		warning = clip(m.Warning)
	} else if g.warnedOfSlowFirstSave() || !b.all(func(m *KeeperSaveStatus) bool { return m.Waiting == "" }) {
		return
	}
	if warning != g.rec.CheckpointWarning {
		g.rec.CheckpointWarning = warning
		k.act(Changed{g.rec.ID})
	}
}
