package coordinator

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// restore loads the previous term's records. Lanes keep their GPUs. Interrupted opens and closes are repeated, which
// is idempotent. The keepers of all other lanes are expected to reconnect.
func (c *Core) restore(in msg.Restored) {
	c.gangs.SetDamaged(in.Damaged)
	c.restoredAt = c.step.Now()
	c.watchdog.restoredAt = c.step.Now()
	c.pools.Restore(c.cfg.Capacity, in.Pools)
	for _, rec := range in.Gangs {
		c.restoreGang(rec, in.Specs[rec.ID])
	}
	c.retention.Sort()
	c.templates.ProbeAll()
	c.maintenance.Restore(in.Windows)
	c.tokens.Restore(in.Tokens)
	c.userIDs.Restore(in.UserIDs)
	c.ledger.Restore(in.Accounts, in.Months)
	c.ledger.RestoreCapacity(in.Capacity, c.step.Now(), unchargedGPUs(in.Lanes))
	c.estimator.Restore(in.Timings)
	c.outcomes.Restore(in.Outcomes)
	// If two lanes claim the same GPU, the lane that took it later holds it.
	slices.SortStableFunc(in.Lanes, func(a, b *gang.Lane) int { return cmp.Compare(a.Held, b.Held) })
	for _, rec := range in.Lanes {
		c.lanes.Restore(*rec)
	}
	c.gate.Restore(in.Checks)
	c.health.Restore(in.Quarantines)
	c.health.Release(func(q gang.Quarantine) bool { // release the quarantines of abandoned lanes that have since ended
		return q.Lane != "" && (c.lanes.Get(q.Lane) == nil || c.lanes.Get(q.Lane).Freed())
	})
	c.adoptAttempts()
	c.lanes.RestoreLedger()
	for _, g := range slices.Clone(c.gangs.All()) { // the loop can end and remove gangs
		if g.State().Placed() {
			c.restorePlaced(g)
		}
	}
	c.restoreIdle()
	c.budgets.enforce() // know the exhausted budgets before the first submission arrives
}

// unchargedGPUs counts the GPUs that gangs held when the previous term ended.
func unchargedGPUs(records []*gang.Lane) (gpus int) {
	for _, l := range records {
		if l.Uncharged() {
			gpus += len(l.GPUs)
		}
	}
	return gpus
}

func (c *Core) restoreGang(rec *gang.Record, spec *gang.Spec) {
	g := c.gangs.Restore(rec, spec)
	c.checks.Track(g)
	c.queue.TrackWriters(g)
	c.warmups.track(g)
	c.checkpoints.ResumeAfterFailover(g)
	switch {
	case g.State().Terminal():
		c.retention.Add(g)
	case g.State() == gang.Queued && c.step.Now().Before(g.NotBefore()):
		c.queue.HoldForBackoff(g)
	}
}

// restoreIdle makes idle lanes available again, and closes those whose gang has ended.
func (c *Core) restoreIdle() {
	for _, l := range c.lanes.All() {
		if c.lanes.RestoreWarmth(l, c.gangs.ActiveOfRun(l.Run()) != nil) {
			continue
		}
		if g := c.gangs.OfRun(l.Run()); g == nil || !g.State().Placed() {
			c.stopper.endLane(l, "gang was stopped")
			if l.State() != gang.LaneClosed {
				c.lanes.Purge(l)
			}
		}
	}
}

// restorePlaced links a gang to its lanes, and resumes its interrupted transition.
func (c *Core) restorePlaced(g *gangs.Gang) {
	lanesStored := c.gangs.Rejoin(g, c.lanes.Rejoin)
	c.reclaims.Restore(g)
	c.probes.RecordLaunch(g)
	switch g.State() {
	case gang.Launching:
		if !lanesStored { // nothing runs in a lane that was not stored
			c.stopper.stop(g, gang.Preempting, "", "leader failover before all lanes were persisted", nil)
			return
		}
		c.gangs.RestartBarrierTimeout(g, c.cfg.readyTimeout(g))
		for _, l := range g.Lanes() {
			if l.State() == gang.LaneOpening && l.Allocation() == "" { // an admitted keeper reports its own state and port
				c.lanes.OpenWhenFree(l, c.stopper.closeIdle)
			}
		}
	case gang.Running:
		c.checkpoints.ReportToEngine(g)
	case gang.Finishing:
		for _, l := range g.Lanes() {
			c.lanes.MarkSucceeded(l)
		}
		c.results.Publish(g)
		c.endLanes(g)
	case gang.Preempting, gang.Recovering, gang.Stopping:
		c.endLanes(g)
	}
	c.stopper.settle(g)
}

// endLanes closes a gang's lanes again after a failover. For a large gang, closing takes several transactions and may
// have been interrupted.
func (c *Core) endLanes(g *gangs.Gang) {
	for _, l := range g.Lanes() {
		c.stopper.endLane(l, g.Why())
	}
}

// adoptAttempts reports the restored attempts that hold GPUs to the engine.
func (c *Core) adoptAttempts() {
	runs := make(map[msg.Run][]*lanes.Lane)
	var order []msg.Run
	for _, l := range c.lanes.All() {
		if l.Freed() || l.Gang() == "" {
			continue
		}
		r := l.Run()
		if runs[r] == nil {
			order = append(order, r)
		}
		runs[r] = append(runs[r], l)
	}
	for _, r := range order {
		ev, known := c.adoptEvent(r, runs[r])
		adopted := known
		if known {
			adopted = c.engine.Send(ev) == nil
		}
		if !adopted { // the records are inconsistent
			for _, l := range runs[r] {
				c.lanes.Occupy(l)
			}
		}
	}
}

// adoptEvent builds the engine's Adopt event for an attempt from its lanes that hold GPUs. It returns false if the
// gang is unknown.
func (c *Core) adoptEvent(r msg.Run, lanes []*lanes.Lane) (scheduler.Adopt, bool) {
	g := c.gangs.Get(r.Gang)
	if g == nil {
		return scheduler.Adopt{}, false
	}
	ev := scheduler.Adopt{Gang: c.demand.ForEngine(g), Began: c.step.Now(), Ending: true}
	ev.Gang.Attempt = r.Attempt
	if g.Attempt() == r.Attempt {
		ev.Placement = slices.Clone(g.Members())
		ev.Owed = g.Guaranteed()
		ev.Ending = g.State() != gang.Launching && g.State() != gang.Running
		ev.Began = time.UnixMilli(g.Times().Decided)
		if g.State() == gang.Running {
			ev.Ready = time.UnixMilli(g.Times().Started)
		}
	}
	for _, l := range lanes {
		for len(ev.Placement) <= l.Member() {
			ev.Placement = append(ev.Placement, gang.Member{})
		}
		ev.Placement[l.Member()] = gang.Member{Node: l.Node(), GPUs: l.GPUs(), Lane: l.ID()}
		ev.Held = append(ev.Held, l.Member())
	}
	slices.Sort(ev.Held)
	return ev, true
}
