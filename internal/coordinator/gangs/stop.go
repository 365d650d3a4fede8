package gangs

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// promptYield is how long the ranks of a cancelled gang have to stop before they are killed. It leaves enough time to
// store the cancel and kill them within one second in total. A template's stop_timeout replaces it.
const promptYield = 700 * time.Millisecond

// teardown is how the ranks of a stopped attempt end.
type teardown int

const (
	teardownYield   teardown = iota // the gang is requeued: the ranks may finish their step
	teardownRefused                 // a rank refused the request: the others may finish their step
	teardownPrompt                  // the gang ends: the ranks have promptYield to stop
	teardownKill                    // the ranks are killed, and their lanes close
)

// Stop ends the current attempt, and reports whether the state has changed. From gang.Stopping the gang goes to
// target, and otherwise back to the queue. culprit is the lane that caused the stop, or nil.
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
	t.engine.Ending(g.Run())
	if to == gang.Stopping && g.teardown == teardownYield {
		g.teardown = teardownPrompt
	}
	return true
}

// Preempted records the cause of a preemption in the attempt that has just ended, and reports whether there is such an attempt.
func (t *Table) Preempted(g *Gang, d scheduler.Stop, mode scheduler.Mode) bool {
	a := t.edit(g).EndedAttempt()
	if a != nil {
		a.Cause = string(d.Cause)
		a.For = d.For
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

// ShortenTeardown applies a cancel's time limit to a gang that is waiting for its ranks to stop after a runner
// refused the request. It reports whether it did.
func (t *Table) ShortenTeardown(g *Gang) bool {
	if g.teardown != teardownRefused {
		return false
	}
	g.teardown = teardownPrompt
	return true
}

// TearDownAfter chooses the teardown after a runner's fatal error. Unless the error is a refusal, the ranks are
// killed: other ranks may be about to fail in the same way, and their response to a cancel would hide that.
func (t *Table) TearDownAfter(g *Gang, e msg.KeeperError) {
	if !e.Refusal {
		g.teardown = teardownKill
	} else if g.teardown == teardownYield {
		g.teardown = teardownRefused
	}
}

// Kills reports whether a stopped gang's lanes must close, whatever their ranks do.
func (g *Gang) Kills() bool {
	return g.teardown == teardownKill || g.teardown != teardownYield && g.plain
}

// YieldOrder returns the order for a lane that is yielding.
func (x *Index) YieldOrder(l *lanes.Lane) msg.YieldRun {
	order := msg.YieldRun{To: l.Keeper(), Run: l.Run(), Reason: l.YieldReason()}
	if g := x.OfRun(l.Run()); g != nil && g.teardown == teardownPrompt {
		order.Within = promptYield
	}
	return order
}
