package checkpoints

import (
	"cmp"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// CauseSignalExit ends an attempt whose program exited on a periodic checkpoint signal.
	CauseSignalExit scheduler.Cause = "checkpoint_exit"
	// longestInterval is a checkpoint interval that is long enough to disable periodic checkpoints in effect.
	longestInterval = 365 * 24 * time.Hour
	// maxUnsavedExits is how many attempts may exit on the checkpoint signal without saving before periodic signals
	// are suspended.
	maxUnsavedExits = 2

	suspendedPrefix = "this attempt gets no periodic checkpoint signal, because the program has only exited on it without a checkpoint: "
	exitedPrefix    = "restarted: "
	killedPrefix    = "the program does not handle the checkpoint signal, which is not sent again: "
)

// RecordSignalExit records that a rank has exited in response to a checkpoint signal. A signal that
// kills a rank is not sent again, unless the program turns out to have saved first.
func (m *Manager) RecordSignalExit(l *lanes.Lane, in msg.KeeperInterrupted) {
	g := m.track(m.gangs.OfRun(in.Run))
	active := m.gangs.ActiveOfRun(in.Run) != nil
	if g == nil || l.Run() != in.Run {
		return
	}
	if in.Signal == 0 {
		m.gangs.MarkExitedOnSignal(g.Gang, l.Member())
	}
	switch {
	case g.killedBy != 0:
	case in.Signal != 0 && !g.signalSucceeded && (active || g.SpentRetry()):
		g.killedBy = 1 << in.Signal
		g.interruption = step.Clip(killedPrefix + in.Message)
		m.gangs.WithholdSignals(g.Gang, g.FatalSignals()|g.killedBy)
		if !active { // a peer's error has already stopped the attempt
			m.gangs.CorrectAndRefund(g.Gang, l, "", g.interruption)
		}
	case active && g.interruption == "":
		g.interruption = step.Clip(exitedPrefix + in.Message)
	}
}

// markSignalSucceeded records that a signaled save was committed. It stops withholding a signal that killed a rank,
// because some handlers save and then raise the signal again.
func (m *Manager) markSignalSucceeded(g *tracked) {
	g.signalSucceeded = true
	if g.killedBy != 0 {
		m.gangs.WithholdSignals(g.Gang, g.FatalSignals()&^g.killedBy)
		g.killedBy = 0
		g.interruption = exitedPrefix + strings.TrimPrefix(g.interruption, killedPrefix)
	}
}

// RestartIfKilledBySignal ends an attempt in which a checkpoint signal has killed a rank, and reports whether it did.
// The other ranks fail only as a consequence, so their failures spend no retry.
func (m *Manager) RestartIfKilledBySignal(target *gangs.Gang) bool {
	if m.peek(target).killedBy == 0 || m.InGrace(target) && !m.SavingOnRequest(target) {
		return false
	}
	g := m.track(target)
	g.saving = nil
	return m.restartInterrupted(g)
}

// restartInterrupted requeues a gang whose rank has exited on a checkpoint signal, once the checkpoint has succeeded
// or failed. It reports whether it did. Such a restart does not count as a failure of the gang.
func (m *Manager) restartInterrupted(g *tracked) bool {
	if g.interruption == "" || g.saving != nil {
		return false
	}
	if g.grace == nil {
		g.grace = &grace{kind: graceDeadline, stop: scheduler.Stop{Cause: CauseSignalExit}, why: g.interruption}
	}
	m.endGrace(g, g.stopMode())
	return true
}

// signalExits counts the attempts that exited on a periodic signal with a checkpoint (saved) and without one
// (unsaved). lastAttempt is the number of the latest such attempt.
func (g *tracked) signalExits() (saved, unsaved, lastAttempt int) {
	for _, a := range g.Attempts() {
		switch {
		case a.Cause != string(CauseSignalExit):
		case a.Mode != string(scheduler.Hard):
			saved++
			lastAttempt = a.N
		case g.FatalSignals() == 0: // a signal that killed a rank is withheld instead, so such an attempt does not count
			unsaved++
			lastAttempt = a.N
		}
	}
	return saved, unsaved, lastAttempt
}

// signalsSuspended reports whether the attempt gets no periodic signal. That lets a program finish if its handler
// exits without saving. It takes maxUnsavedExits such exits, because a single failed save must not leave a long run
// without checkpoints.
func (g *tracked) signalsSuspended() bool {
	saved, unsaved, lastAttempt := g.signalExits()
	return saved == 0 && unsaved >= maxUnsavedExits && lastAttempt == g.Attempt()-1
}

// reportSuspension adds the notice of suspended signals to the checkpoint error, or removes the notice. It keeps the
// last save's error in both cases.
func (m *Manager) reportSuspension(g *tracked) {
	switch cause, reported := strings.CutPrefix(g.CheckpointError(), suspendedPrefix); {
	case reported == g.signalsSuspended():
	case reported:
		m.gangs.RecordCheckpointError(g.Gang, "%s", cause)
	default:
		m.gangs.RecordCheckpointError(g.Gang, "%s%s", suspendedPrefix, cmp.Or(cause, "nothing was saved"))
	}
}

// signalInterval returns the interval between periodic signals. It is base, doubled for each attempt that exited on the signal.
func (g *tracked) signalInterval(base time.Duration) time.Duration {
	if g.signalsSuspended() {
		return longestInterval
	}
	saved, unsaved, _ := g.signalExits()
	for range saved + unsaved {
		base = 2 * min(base, longestInterval)
	}
	return base
}
