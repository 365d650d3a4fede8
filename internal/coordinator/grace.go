package coordinator

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// grace is what is left to an attempt that ends once its state is saved, or at a time:
// because the engine wants that, to leave a slow GPU, or since one of a lane failed, as
// why says.
type grace struct {
	kind graceKind
	stop scheduler.Stop
	by   time.Time
	lost *lane
	why  string
}

// graceKind decides what happens if the state is not saved in time.
type graceKind int

const (
	graceDeadline  graceKind = iota // the GPUs are needed: the attempt is killed
	gracePatient                    // nothing waits for the GPUs: it ends at a later checkpoint
	graceStraggler                  // it is leaving a slow GPU: the move is abandoned
	graceGPUFailed                  // a GPU of the lane grace.lost failed: the attempt fails
	graceMaxRun                     // max_run is over: the gang fails
)

// is reports whether there is a grace period of the given kind.
func (g *grace) is(kind graceKind) bool { return g != nil && g.kind == kind }

// saveAndStop has an attempt end once its state is saved, if there is time for that.
func (c *Core) saveAndStop(g *entry, d scheduler.Stop) {
	patient := d.Cause == scheduler.Drained || d.Cause == scheduler.Maintained || d.Cause == scheduler.Resized && d.For == ""
	if g.grace.is(graceMaxRun) && !patient && d.By.Before(g.grace.by) {
		g.grace.by = d.By
	}
	if g.grace.is(graceGPUFailed) || g.grace.is(graceMaxRun) {
		return // it ends in a moment anyhow
	}
	g.grace = &grace{kind: graceDeadline, stop: d, by: d.By}
	if patient {
		g.grace.kind = gracePatient
	}
	if patient && g.canSave() && g.progress.Steps > 0 && g.fastest >= g.progress.Steps {
		g.grace.by = c.now.Add(g.spec.StallTimeout())
		return // all its steps are done: it ends sooner than it would elsewhere
	}
	if !g.canSave() || !c.checkpoints.save(g, true) || !patient && g.savedBy(c.now).After(d.By) {
		c.stopAsDecided(g, d, scheduler.Hard)
		return
	}
	if patient {
		g.grace.by = g.saving.by
	}
}

// endGrace stops an attempt whose state is saved, or whose time for that is over.
func (c *Core) endGrace(g *entry, mode scheduler.Mode) {
	if left := g.grace; left.is(graceGPUFailed) {
		c.fail(g, failure.GPUFailed, left.why, left.lost)
		return
	}
	if g.grace.is(graceMaxRun) {
		c.failAtMaxRun(g)
		return
	}
	c.stopAsDecided(g, g.grace.stop, mode)
}

// stopAsDecided ends an attempt that the engine wants to end.
func (c *Core) stopAsDecided(g *entry, d scheduler.Stop, mode scheduler.Mode) {
	// The engine counts on a victim's weights staying loaded. The keeper kills ranks that do not yield.
	keepWarm := !g.mute && (d.Cause == scheduler.Preempted || d.Cause == scheduler.Resized)
	if mode == scheduler.Hard && !keepWarm {
		g.teardown = teardownKill
	}
	c.stop(g, gang.Preempting, "", c.whyStopped(g, d), nil)
	if kept := g.rec.EndedAttempt(); kept != nil {
		kept.Cause, kept.For, kept.Mode = string(d.Cause), d.For, string(mode)
		c.stats.preempted(g, kept.Cause)
		c.touch(g)
	}
}

// savedBy is when the checkpoint that was ordered should be there.
func (g *entry) savedBy(now time.Time) time.Time {
	return now.Add(time.Duration(g.saving.step-g.fastest)*g.pace + g.spec.Checkpoint.Cost)
}

// carryOn has an attempt go on that was to end, unless it cannot.
func (k *checkpointer) carryOn(g *entry) {
	if g.grace == nil || g.grace.is(graceGPUFailed) || g.grace.is(graceMaxRun) {
		return
	}
	g.grace = nil
	k.letGoOn(g)
}

// letGoOn ends the wait of a gang's ranks at the step that is being saved.
func (k *checkpointer) letGoOn(g *entry) {
	if s := g.saving; s != nil && s.hold {
		s.hold = false
		if g.mute { // its ranks wait for nothing
			return
		}
		for _, l := range g.lanes {
			k.act(SaveRun{To: l.keeper(), Run: g.run(), Step: s.step})
		}
	}
}

// gpuFailed: what runs on a GPU that is out of order stops whole, and goes on
// elsewhere. Where all ranks have completed a step that is being saved, it may still
// become durable.
func (c *Core) gpuFailed(gpu GPUView) {
	l := c.lanes.holder(gpu.UUID)
	if l == nil {
		return
	}
	// Its runner may hang with the GPU, and outlive any kill.
	l.doom()
	l.closeBy = c.now.Add(lastSave + closeSoon)
	g := c.gangs.active(l.laneRun())
	if g == nil {
		return // an idle lane closes with the next tick
	}
	why := fmt.Sprintf("GPU %d of member %d on %s failed: %s", gpu.Index, l.rec.Member, c.nodes.Name(l.rec.Node), gpu.Reason)
	if g.grace.is(graceGPUFailed) {
		return // its state is being saved since another failed
	}
	if s := g.saving; s != nil && s.phase != saveOrdered && g.rec.State == gang.Running {
		g.grace = &grace{kind: graceGPUFailed, by: c.now.Add(lastSave), lost: l, why: why}
		return
	}
	c.fail(g, failure.GPUFailed, why, l)
}
