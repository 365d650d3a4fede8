package checkpoints

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/step"
)

// Members may start minutes apart, and a signal to only some of them saves nothing. So an attempt's
// periodic checkpoints only probe for signal handlers until all members have one.

const (
	unsentPrefix     = "the checkpoint signal is not sent: "
	mixedHandlerHint = `, but other ranks do; unless it is still starting, handle the signal on all ranks, or set signal = "none"`
)

func (m *memberStatus) lacksHandler() bool { return m.Unhandled != "" && !m.Exited }

// runsWithHandler reports whether the member is known to be running with a signal handler. It returns false while the
// member's directories are busy, because the member does not report exits then.
func (m *memberStatus) runsWithHandler() bool {
	return m.HasHandler && !m.Exited && (m.Idle || m.Written)
}

func (b *saveBarrier) allAnswered() bool { return !slices.Contains(b.members, nil) }

// canSignal reports whether every member handles a signal that has not been sent.
func (b *saveBarrier) canSignal() bool {
	return b.allAnswered() && b.find((*memberStatus).lacksHandler) == nil && b.find(func(m *memberStatus) bool { return m.HasHandler }) != nil
}

// suspendForFinishedMember ends a plain program's periodic checkpoints once a member has finished, because no save is
// complete without that member. It reports whether they have ended.
func (k *Manager) suspendForFinishedMember(g *tracked) bool {
	member := slices.IndexFunc(g.Lanes(), g.ProgramEnded)
	if member < 0 || !g.Plain() {
		return false
	}
	if !slices.ContainsFunc(g.Lanes(), func(l *lanes.Lane) bool { return !g.ProgramEnded(l) }) {
		if g.saving != nil && !g.saving.hold {
			g.saving = nil // the final checkpoint replaces it
		}
		return true
	}
	if s := g.saving; s != nil && s.barrier != nil && !s.hold && !s.barrier.released {
		g.saving = nil
	}
	// The other members usually finish soon after, so wait before reporting an error.
	g.memberFinishedAt = cmp.Or(g.memberFinishedAt, k.step.Now())
	why := fmt.Sprintf("%smember %d has finished, and a checkpoint needs all members", unsentPrefix, member)
	if k.step.Now().Sub(g.memberFinishedAt) >= g.Spec().StallTimeout() && g.CheckpointError() != why {
		k.gangs.CheckpointFailed(g.Gang, "%s", why)
	}
	return true
}

// awaitHandlers handles a checkpoint that sent no signal. It drops the checkpoint once all members have a handler,
// and keeps it open while only some do. It reports whether the caller has nothing more to do for the barrier.
func (k *Manager) awaitHandlers(g *tracked) bool {
	s := g.saving
	b := g.saving.barrier
	now := k.step.Now()
	if s.hold {
		return false
	}
	if b.canSignal() {
		g.saving = nil
		g.handlersReady = true
		if g.warnedOfNoCheckpoint() || strings.HasPrefix(g.CheckpointError(), unsentPrefix) {
			k.gangs.CheckpointFailed(g.Gang, "")
		}
		return true
	}
	late := b.find((*memberStatus).lacksHandler)
	if late == nil || b.find((*memberStatus).runsWithHandler) == nil || g.interruption != "" {
		return false
	}
	overdue := !now.Before(g.saveAt) || now.Sub(g.RunBegan()) >= plainInterval && !g.signalsSuspended()
	if why := step.Clip(unsentPrefix + late.Unhandled + mixedHandlerHint); overdue && g.CheckpointError() != why {
		k.gangs.CheckpointFailed(g.Gang, "%s", why)
	}
	s.began = now
	step.Postpone(&s.deadline, now.Add(g.Spec().StallTimeout()))
	return true
}
