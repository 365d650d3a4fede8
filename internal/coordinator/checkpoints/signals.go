package checkpoints

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// CauseSignalExit ends an attempt whose program exited on a periodic checkpoint signal.
	CauseSignalExit scheduler.Cause = "checkpoint_exit"
	// longestInterval stands for no periodic checkpoints.
	longestInterval = 365 * 24 * time.Hour
)

// Interrupted records that a rank has exited in response to a checkpoint signal.
func (k *Manager) Interrupted(l *lanes.Lane, in msg.KeeperInterrupted) {
	if g := k.track(k.gangs.Active(in.Run)); g != nil && l.Run() == in.Run && g.interruption == "" {
		g.interruption = step.Clip("restarted: " + in.Message)
	}
}

// restartInterrupted requeues an interrupted gang once its checkpoint has succeeded or
// failed, and reports whether it did. That is not a failure of the gang.
func (k *Manager) restartInterrupted(g *tracked) bool {
	if g.interruption == "" || g.saving != nil {
		return false
	}
	if g.grace == nil {
		g.grace = &grace{kind: graceDeadline, stop: scheduler.Stop{Cause: CauseSignalExit}, why: g.interruption}
	}
	k.endGrace(g, g.stopMode())
	return true
}

// signalInterval backs off the periodic signal for a program that exits on it: the
// interval doubles with each such attempt. After one that saved nothing, the next
// attempt gets no periodic signal, so that it can finish.
func (g *tracked) signalInterval(every time.Duration) time.Duration {
	for _, a := range g.Attempts() {
		if a.Cause != string(CauseSignalExit) {
			continue
		}
		if a.N == g.Attempt()-1 && a.Mode == string(scheduler.Hard) {
			return longestInterval
		}
		every = 2 * min(every, longestInterval)
	}
	return every
}
