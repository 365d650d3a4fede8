package gangs

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// promptYield is how long the ranks of a cancelled gang have to stop before they are killed. With it, storing the
// cancellation and killing the ranks takes less than a second in total. A template's stop_timeout replaces it.
const promptYield = 700 * time.Millisecond

// teardown is how the ranks of a stopped attempt end.
type teardown int

const (
	teardownYield   teardown = iota // the gang is requeued: the ranks may finish their step
	teardownRefused                 // a rank refused the gang's request as invalid: the other ranks may finish their step
	teardownPrompt                  // the gang ends: the ranks have promptYield to stop
	teardownKill                    // the ranks are killed, and their lanes close
)

// Stop ends the current attempt by moving the gang to the state to, and reports whether the state has changed. Once
// its processes are gone, a gang in gang.Stopping moves on to target. From the other states it returns to the queue.
// culprit is the lane that caused the stop, or nil.
func (t *Table) Stop(g *Gang, to, target gang.State, why string, culprit *lanes.Lane) bool {
	t.recordUnsavedStop(g)
	if g.rec.State == to || !t.move(g, to) {
		return false
	}
	r := t.edit(g)
	r.Target = target
	r.Why = step.Clip(why)
	t.withdrawResult(g)
	t.step.Log("stopping attempt", "gang", r.ID, "attempt", r.Attempt, "state", to, "why", r.Why)
	t.countRun(g)
	if r.EndedAttempt() == nil {
		t.RecordAttempt(g, r.Why, culprit)
	}
	t.engine.ReportEnding(g.Run())
	if to == gang.Stopping && g.teardown == teardownYield {
		g.teardown = teardownPrompt
	}
	return true
}

// RecordPreemption records the cause of a preemption in the attempt that has just ended, and reports whether there is
// such an attempt.
func (t *Table) RecordPreemption(g *Gang, stop scheduler.Stop, mode scheduler.Mode) bool {
	a := t.edit(g).EndedAttempt()
	if a != nil {
		a.Cause = string(stop.Cause)
		a.For = stop.For
		a.Mode = string(mode)
	}
	return a != nil
}

// PreemptionWarning returns "" until a preemption has destroyed much of the gang's work.
func (g *Gang) PreemptionWarning() string { return g.rec.PreemptionWarning }

// WarnOfPreemption sets the PreemptionWarning.
func (t *Table) WarnOfPreemption(g *Gang, warning string) {
	t.edit(g).PreemptionWarning = step.Clip(warning)
}

// KillOnStop makes the attempt's stop kill its ranks and close its lanes.
func (t *Table) KillOnStop(g *Gang) { g.teardown = teardownKill }

// ShortenTeardown limits the wait for the ranks to promptYield, if they are stopping because a runner refused the
// gang's request. It reports whether it did.
func (t *Table) ShortenTeardown(g *Gang) bool {
	if g.teardown != teardownRefused {
		return false
	}
	g.teardown = teardownPrompt
	return true
}

// TearDownAfter chooses the teardown after a runner's fatal error. Unless the error is a refusal, the ranks are
// killed. Other ranks may be about to fail in the same way, and an orderly response to a cancel would hide that
// failure.
func (t *Table) TearDownAfter(g *Gang, e msg.KeeperError) {
	if !e.Refusal {
		g.teardown = teardownKill
	} else if g.teardown == teardownYield {
		g.teardown = teardownRefused
	}
}

// RequestRefused reports whether the attempt ended because a runner refused the gang's request as invalid.
func (g *Gang) RequestRefused() bool { return g.teardown == teardownRefused }

// MustKillRanks reports whether a stopped gang's ranks are killed and its lanes closed, without waiting for the ranks to stop.
func (g *Gang) MustKillRanks() bool {
	return g.teardown == teardownKill || g.teardown != teardownYield && g.ordinary
}

// YieldOrder returns the order that makes a lane end its run and stay open.
func (x *Index) YieldOrder(l *lanes.Lane) msg.YieldRun {
	order := msg.YieldRun{To: l.Keeper(), Run: l.Run(), Reason: l.YieldReason()}
	if g := x.OfRun(l.Run()); g != nil && g.teardown == teardownPrompt {
		order.Within = promptYield
	}
	return order
}
