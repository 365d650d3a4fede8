package checkpoints

import (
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
	// longestInterval stands for no periodic checkpoints.
	longestInterval = 365 * 24 * time.Hour

	exitedPrefix = "restarted: "
	killedPrefix = "the program does not handle the checkpoint signal, which is not sent again: "
)

// Interrupted records that a rank has exited in response to a checkpoint signal. A signal that
// kills a rank is not sent again, unless the program turns out to have saved first.
func (k *Manager) Interrupted(l *lanes.Lane, in msg.KeeperInterrupted) {
	g, active := k.track(k.gangs.OfRun(in.Run)), k.gangs.Active(in.Run) != nil
	switch {
	case g == nil || l.Run() != in.Run || g.killedBy != 0:
	case in.Signal != 0 && !g.answered && (active || g.SpentRetry()):
		g.killedBy, g.interruption = 1<<in.Signal, step.Clip(killedPrefix+in.Message)
		if k.gangs.WithholdSignals(g.Gang, g.FatalSignals()|g.killedBy); !active { // a peer's error came first
			k.gangs.Acquit(g.Gang, l, "", g.interruption)
		}
	case active && g.interruption == "":
		g.interruption = step.Clip(exitedPrefix + in.Message)
	}
}

// signalAnswered follows the commit of a requested save. Some handlers save and then raise the signal again.
func (k *Manager) signalAnswered(g *tracked) {
	if g.answered = true; g.killedBy != 0 {
		k.gangs.WithholdSignals(g.Gang, g.FatalSignals()&^g.killedBy)
		g.killedBy, g.interruption = 0, exitedPrefix+strings.TrimPrefix(g.interruption, killedPrefix)
	}
}

// RestartKilled ends an attempt in which a checkpoint signal has killed a rank, and reports whether it did.
// The failures of the other ranks are a consequence, and spend no retry.
func (k *Manager) RestartKilled(of *gangs.Gang) bool {
	if k.peek(of).killedBy == 0 || k.InGrace(of) && !k.SavingOnRequest(of) {
		return false
	}
	g := k.track(of)
	g.saving = nil
	return k.restartInterrupted(g)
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
		if a.Cause != string(CauseSignalExit) || g.FatalSignals() != 0 && a.Mode == string(scheduler.Hard) { // that signal is withheld instead
			continue
		}
		if a.N == g.Attempt()-1 && a.Mode == string(scheduler.Hard) {
			return longestInterval
		}
		every = 2 * min(every, longestInterval)
	}
	return every
}
