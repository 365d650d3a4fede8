package coordinator

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/rankhealth"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// maxTimerInterval is the longest time between two checks of a lane or gang. A change that sets a deadline further
// away than this does not need to reset the timer.
const maxTimerInterval = rankhealth.CheckInterval

// applyDueDeadlines applies the deadlines of the lanes and gangs whose timers are due. A healthy lane or gang is not
// checked until its next deadline or change. A lane or gang that is in a transition or has a problem is checked on
// every tick.
func (c *Core) applyDueDeadlines() {
	for _, id := range c.step.Lanes.Take(c.step.Now()) {
		if l := c.lanes.Get(id); l != nil {
			c.applyLaneDeadlines(l)
			next := c.nextLaneCheck(l)
			c.step.Lanes.Set(id, next)
			if next.IsZero() {
				c.step.Gangs.Wake(l.Gang())
			}
		}
		c.stats.Recount(id)
	}
	for _, id := range c.step.Gangs.Take(c.step.Now()) {
		g := c.gangs.Get(id)
		if g == nil {
			continue
		}
		if c.gangs.ActiveOfRun(g.Run()) != nil {
			c.applyGangDeadlines(g)
			c.step.Gangs.Set(id, c.nextGangCheck(g))
		}
		for _, l := range g.Lanes() {
			c.stats.Recount(l.ID())
		}
	}
	if c.cfg.AuditTimers {
		c.auditTimers()
	}
}

// isUnsettled reports whether a lane must be checked on every tick, because it is in a transition, or its host is
// silent or shutting down.
func (c *Core) isUnsettled(l *lanes.Lane) bool {
	return !l.Settled(c.step.Now()) || !c.nodes.SilentSince(l.UUIDs()).IsZero() || !c.nodes.ShutdownBy(l.UUIDs()).IsZero()
}

// nextLaneCheck returns the earliest time at which applyLaneDeadlines may have work to do. The zero time means the next tick.
func (c *Core) nextLaneCheck(l *lanes.Lane) time.Time {
	if c.isUnsettled(l) || !c.step.Deciding() {
		return time.Time{}
	}
	return l.NextDeadline(c.step.Now().Add(maxTimerInterval))
}

// nextGangCheck returns the earliest time at which applyGangDeadlines may have work to do. The zero time means the next tick.
func (c *Core) nextGangCheck(g *gangs.Gang) time.Time {
	limit := c.step.Now().Add(maxTimerInterval)
	switch awaited, _ := c.checkpoints.ResumeWaitReason(g); {
	case awaited != "", slices.ContainsFunc(g.Lanes(), func(l *lanes.Lane) bool { return !g.HasUnfinishedMemberOn(l) || c.isUnsettled(l) }):
	case g.AwaitsDispatch():
		return limit
	case g.State() == gang.Running:
		return step.Earliest(c.gangs.NextDeadline(g, limit), c.checkpoints.NextDeadline(g, limit))
	}
	return time.Time{}
}

// wakeHolders schedules a check of the lanes on these GPUs for the next tick.
func (c *Core) wakeHolders(uuids ...string) {
	for _, l := range c.lanes.Holding(uuids) {
		c.step.Lanes.Wake(l.ID())
	}
}

// auditTimers scans all lanes and their gangs, and reports a fault if one has no timer or has missed a deadline.
func (c *Core) auditTimers() {
	for _, l := range c.lanes.All() {
		if g := c.gangs.ActiveOfRun(l.Run()); !c.step.Lanes.Has(l.ID()) || g != nil && !c.step.Gangs.Has(g.ID()) {
			c.step.ReportInternalError("lane %s or its gang %q has no timer", l.ID(), l.Gang())
		}
		if c.step.Lanes.Awake(l.ID()) {
			continue
		}
		before := c.step.EffectCount()
		c.applyLaneDeadlines(l)
		if g := c.gangs.ActiveOfRun(l.Run()); g != nil && !c.step.Gangs.Awake(g.ID()) {
			c.applyGangDeadlines(g)
		}
		if c.step.EffectCount() != before {
			c.step.ReportInternalError("lane %s or its gang %q missed a deadline", l.ID(), l.Gang())
		}
	}
}
