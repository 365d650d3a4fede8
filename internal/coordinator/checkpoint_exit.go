package coordinator

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// causeSignalExit ends an attempt whose program exited on a periodic checkpoint signal.
	causeSignalExit scheduler.Cause = "checkpoint_exit"
	// maxRunGrace is the least time for the last checkpoint after max_run.
	maxRunGrace = 10 * time.Second
	// maxLastSave bounds a last checkpoint, so that a declared cost cannot extend max_run or a budget.
	maxLastSave = 15 * time.Minute
	// maxRunStep bounds the further time in which a runner completes its current step.
	maxRunStep = time.Minute
	// longestInterval stands for no periodic checkpoints.
	longestInterval = 365 * 24 * time.Hour
)

// KeeperInterrupted says that a rank has exited in response to a checkpoint signal.
type KeeperInterrupted struct {
	Keeper
	Run     Run
	Message string
}

func (KeeperInterrupted) input() {}

func (k *checkpointer) interrupted(l *lane, in KeeperInterrupted) {
	if g := k.gangs.active(in.Run); g != nil && l.laneRun() == in.Run && g.interruption == "" {
		g.interruption = clip("restarted: " + in.Message)
	}
}

// restartInterrupted requeues an interrupted gang once its checkpoint has succeeded or
// failed, and reports whether it did. That is not a failure of the gang.
func (k *checkpointer) restartInterrupted(g *entry) bool {
	if g.interruption == "" || g.saving != nil {
		return false
	}
	if g.grace == nil {
		g.grace = &grace{kind: graceDeadline, stop: scheduler.Stop{Cause: causeSignalExit}}
	}
	k.endGrace(g, g.stopMode())
	return true
}

// signalInterval backs off the periodic signal for a program that exits on it: the
// interval doubles with each such attempt. After one that saved nothing, the next
// attempt gets no periodic signal, so that it can finish.
func (g *entry) signalInterval(every time.Duration) time.Duration {
	for _, a := range g.rec.Attempts {
		if a.Cause != string(causeSignalExit) {
			continue
		}
		if a.N == g.rec.Attempt-1 && a.Mode == string(scheduler.Hard) {
			return longestInterval
		}
		every = 2 * min(every, longestInterval)
	}
	return every
}

// saveAtMaxRun orders a last checkpoint, since periodic ones may be hours apart. It
// reports whether the gang should wait for it.
func (k *checkpointer) saveAtMaxRun(g *entry) bool {
	switch {
	case !g.canSave() || !g.mute && g.spec.CheckpointRetention(gang.Failed) == 0:
		return false
	case g.mustStop() || g.grace.is(graceGPUFailed): // its last save has begun, and keeps its deadline
		g.grace.kind = graceMaxRun
		return true
	}
	g.grace = &grace{kind: graceMaxRun, by: k.now.Add(min(g.pace, maxRunStep) + min(max(maxRunGrace, g.spec.Checkpoint.Cost), maxLastSave))}
	return k.save(g, true)
}

func (c *Core) failAtMaxRun(g *entry) {
	c.fail(g, failure.Fatal, fmt.Sprintf("exceeded max_run of %s", g.spec.MaxRun), nil)
}
