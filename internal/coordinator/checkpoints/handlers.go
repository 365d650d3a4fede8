package checkpoints

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// Members may start minutes apart, and a signal that reaches only some of them produces no complete save. An
// attempt's periodic checkpoints therefore send no signal at first. They only ask each member whether its program
// handles the signal, until all members do.

const unsentPrefix = "the checkpoint signal is not sent: "

var mixedHandlerHint = ", but other ranks do; unless it is still starting, handle the signal on all ranks, or " + gang.SetCheckpointAttribute("signal", "none")

func (status *memberStatus) lacksHandler() bool { return status.Unhandled != "" && !status.Exited }

// runsWithHandler reports whether the member is known to be running with a signal handler. It returns false while the
// member's directories are busy, because the member does not report exits then.
func (status *memberStatus) runsWithHandler() bool {
	return status.HasHandler && !status.Exited && (status.Idle || status.Written)
}

func (b *saveBarrier) allAnswered() bool { return !slices.Contains(b.members, nil) }

// canSignal reports whether all members have responded, none lacks a handler for the signal, and at least one has a handler.
func (b *saveBarrier) canSignal() bool {
	return b.allAnswered() && b.find((*memberStatus).lacksHandler) == nil && b.find(func(status *memberStatus) bool { return status.HasHandler }) != nil
}

// suspendForFinishedMember ends an ordinary program's periodic checkpoints once a member has finished, because no save is
// complete without that member. It reports whether they have ended.
func (m *Manager) suspendForFinishedMember(g *tracked) bool {
	member := slices.IndexFunc(g.Lanes(), g.ProgramEnded)
	if member < 0 || !g.IsOrdinaryProgram() {
		return false
	}
	if !slices.ContainsFunc(g.Lanes(), func(l *lanes.Lane) bool { return !g.ProgramEnded(l) }) {
		if g.saving != nil && !g.saving.isLast {
			g.saving = nil // all members have finished, so the final checkpoint replaces this one
		}
		return true
	}
	if s := g.saving; s != nil && s.barrier != nil && !s.isLast && !s.barrier.released {
		g.saving = nil
	}
	// The other members usually finish soon after, so wait before reporting an error.
	g.memberFinishedAt = cmp.Or(g.memberFinishedAt, m.step.Now())
	why := fmt.Sprintf("%smember %d has finished, and a checkpoint needs all members", unsentPrefix, member)
	if m.step.Now().Sub(g.memberFinishedAt) >= g.Spec().StallTimeout() && g.CheckpointError() != why {
		m.gangs.RecordCheckpointError(g.Gang, "%s", why)
	}
	return true
}

// awaitHandlers handles a checkpoint that sent no signal. It drops the checkpoint once all members have a handler,
// and keeps it open while only some do. It reports whether the caller has nothing more to do for the barrier.
func (m *Manager) awaitHandlers(g *tracked) bool {
	s := g.saving
	b := g.saving.barrier
	now := m.step.Now()
	if s.isLast {
		return false
	}
	if b.canSignal() {
		g.saving = nil
		g.handlersReady = true
		if g.warnedOfNoCheckpoint() || strings.HasPrefix(g.CheckpointError(), unsentPrefix) {
			m.gangs.RecordCheckpointError(g.Gang, "")
		}
		return true
	}
	withoutHandler := b.find((*memberStatus).lacksHandler)
	if withoutHandler == nil || b.find((*memberStatus).runsWithHandler) == nil || g.interruption != "" {
		return false
	}
	overdue := !now.Before(g.saveAt) || now.Sub(g.RunBegan()) >= ordinaryInterval && !g.signalsSuspended()
	if why := step.Clip(unsentPrefix + withoutHandler.Unhandled + mixedHandlerHint); overdue && g.CheckpointError() != why {
		m.gangs.RecordCheckpointError(g.Gang, "%s", why)
	}
	s.began = now
	step.Postpone(&s.deadline, now.Add(g.Spec().StallTimeout()))
	return true
}
