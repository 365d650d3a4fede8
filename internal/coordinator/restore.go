package coordinator

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// restore takes over what the last term left in Consul. Lanes hold their GPUs;
// what was being opened is opened again, which finds what is there already;
// what was ending is ended; and everybody else is expected to be heard soon.
func (c *Core) restore(in Restored) {
	c.gangs.setDamaged(in.Spoilt)
	c.phase = phaseWarmingUp
	c.restoredAt = c.now
	c.pools.Restore(c.cfg.Capacity, in.Pools)
	for _, rec := range in.Gangs {
		c.restoreGang(rec, in.Specs[rec.ID])
	}
	c.retention.sort()
	c.queue.probeAllTemplates()
	c.maintenance.restore(in.Windows)
	c.tokens.Restore(in.Tokens)
	c.userIDs.Restore(in.UserIDs)
	c.ledger.Restore(in.Accounts, in.Months)
	c.estimator.restore(in.Timings)
	// Of two lanes on a GPU the one that came later is to have it.
	slices.SortStableFunc(in.Lanes, func(a, b *gang.Lane) int { return cmp.Compare(a.Held, b.Held) })
	for _, rec := range in.Lanes {
		c.lanes.restore(*rec)
	}
	c.checks.gate.Restore(in.Checks)
	c.restoreQuarantines(in.Quarantines)
	c.lanes.adopt()
	c.lanes.restoreLedger()
	for _, g := range slices.Clone(c.gangs.all()) { // some may end by it, and be forgotten
		if g.rec.State.Placed() {
			c.restorePlaced(g)
		}
	}
	c.restoreIdle()
}

// restoreGang takes over a gang; spec is nil where its specification is lost.
func (c *Core) restoreGang(rec *gang.Record, spec *gang.Spec) {
	g := &entry{rec: *rec, spec: spec, noSpec: spec == nil, attempt: attempt{ranks: make(map[int]int)}}
	if g.noSpec {
		g.spec = &gang.Spec{Name: string(rec.ID), Template: rec.Template, Tenant: rec.Tenant, Tier: rec.Tier, GPUs: rec.GPUs}
		if !rec.State.Terminal() {
			c.fault("restore gang %s: its specification is missing from Consul; its parameters are lost", rec.ID)
		}
	}
	g.spec.GPUsPerNode, g.spec.Tier = rec.PerNode, cmp.Or(rec.Tier, g.spec.Tier) // an update can span two transactions
	g.firstStepCounted = rec.Times.Started != 0 || slices.ContainsFunc(rec.Attempts, func(a gang.Attempt) bool { return a.Started != 0 })
	if g.rec.State == gang.Running {
		// From now on the clock may be set, and that is no time that it ran.
		g.runBegan = c.now.Add(-max(0, c.now.Sub(time.UnixMilli(g.rec.Times.Started))))
	}
	g.resumed = g.rec.NewestBefore(g.rec.Attempt)
	if !g.rec.State.Placed() {
		g.resumed = g.rec.Newest()
	}
	if g.rec.RestUntil > 0 {
		g.notBefore = c.now.Add(min(time.UnixMilli(g.rec.RestUntil).Sub(c.now), gang.Pause(g.rec.Failures+2)))
	}
	c.gangs.insert(g)
	c.checks.track(g)
	c.warmups.track(g)
	if g.rec.Saves && g.rec.State.Placed() || g.rec.Unlisted != 0 && g.needsCheckpoints() {
		c.checkpoints.lookForSaved(g)
	}
	switch {
	case g.rec.State.Terminal():
		if g.eraseSecrets() {
			c.touch(g)
		}
		c.retention.add(g)
		c.checkpoints.dropSaved(g)
	case g.rec.State == gang.Queued && c.now.Before(g.notBefore):
		c.queue.backOff(g)
	}
}

// restoreIdle has the idle lanes wait for gangs as before, and ends those whose gang has
// ended.
func (c *Core) restoreIdle() {
	for _, l := range c.lanes.all() {
		if l.rec.Gang == "" && l.rec.State == gang.LaneIdle && c.cfg.LaneIdle > 0 {
			l.reached, l.idleUntil = partReady, c.now.Add(c.cfg.LaneIdle)
			c.lanes.heat(l, l.rec.LaneKey())
			continue
		}
		if c.gangs.active(l.laneRun()) != nil && !l.freed() && l.rec.Reuse != gang.ReuseNever {
			c.lanes.heat(l, l.rec.LaneKey()) // adoption does not tell the engine what is loaded
		}
		if g := c.gangs.ofRun(l.laneRun()); g == nil || !g.rec.State.Placed() {
			c.endLane(l, "gang was stopped")
			if l.rec.State != gang.LaneClosed {
				c.lanes.purge(l)
			}
		}
	}
}

func (p *lanePool) restore(rec gang.Lane) {
	// Whether it had the order to run went with the last term.
	l := &lane{rec: rec, inherited: true, conn: keeperConn{state: connAwaited, since: p.now}}
	if g := p.gangs.get(rec.Gang); g != nil && rec.LostAfterMillis == 0 { // written by a release
		l.rec.LostAfterMillis = p.lostAfter(g).Milliseconds()
	}
	if rec.WritesVolume {
		p.startLease(l, deposedWithin)
	} else {
		p.startLease(l, 0)
	}
	if rec.Gang != "" && rec.Allocation != "" {
		l.order = orderRun
	}
	p.add(l)
	if rec.Allocation != "" {
		p.reach(l, partAdmitted) // when exactly went with the last term
		l.openedAt = zeroTime    // no list of jobs is older
	}
	switch rec.State {
	case gang.LaneClosed:
		p.free(l)
		p.purge(l)
		return
	case gang.LaneLost:
		p.purge(l)
	}
	if p.engine.Cluster().Node(rec.Node) == nil {
		p.engine.placeholder(rec.Node)
	}
	p.holds(l)
}

// restorePlaced joins a gang with its lanes, and goes on where the last term
// was.
func (c *Core) restorePlaced(g *entry) {
	written := c.lanes.join(g)
	c.reclaims.restore(g)
	c.health.started(g)
	switch g.rec.State {
	case gang.Launching:
		if !written { // nothing runs in a lane that was not written down
			c.stop(g, gang.Preempting, "", "leader failover before all lanes were persisted", nil)
			return
		}
		g.readyBy = c.now.Add(c.readyTimeout(g))
		for _, l := range g.lanes {
			c.relaunch(l)
		}
	case gang.Finishing:
		for _, l := range g.lanes {
			c.lanes.reach(l, partDone)
		}
		c.results.publish(g)
		c.endLanes(g)
	case gang.Preempting, gang.Recovering, gang.Stopping:
		c.endLanes(g)
	}
	c.settle(g)
}

// join gives a gang its lanes, and reports whether all have a record that says
// so. One that has none was never opened where the gang is launching, and is closed and
// forgotten elsewhere.
func (p *lanePool) join(g *entry) (written bool) {
	written = true
	g.lanes = make([]*lane, len(g.rec.Members))
	for i, m := range g.rec.Members {
		l := p.get(m.Lane)
		if l == nil || l.laneRun() != g.run() { // it is gone, or another gang's by now
			written = false
			l = &lane{tenure: tenureDeleted, purge: purgeDone, rec: gang.Lane{
				Version: gang.SchemaVersion, ID: m.Lane, State: gang.LaneClosed, Node: m.Node, GPUs: m.GPUs,
				Gang: g.rec.ID, Attempt: g.rec.Attempt, Member: i,
			}}
		}
		g.lanes[i] = l
		if g.rec.State != gang.Running {
			continue
		}
		switch l.rec.State {
		case gang.LaneBusy:
			p.reach(l, partAccepted)
		case gang.LaneClosed, gang.LaneLost:
			p.reach(l, partDone) // else its loss would have stopped the gang
		}
	}
	return written
}

// relaunch opens a lane that may not have been opened. Who was admitted says
// what it does itself; member 0's port is known to its keeper alone.
func (c *Core) relaunch(l *lane) {
	if l.rec.State == gang.LaneOpening && l.rec.Allocation == "" {
		c.openWhenFree(l)
	}
}

// endLanes ends lanes that may not have been told to end: those of a wide gang
// take several transactions.
func (c *Core) endLanes(g *entry) {
	for _, l := range g.lanes {
		c.endLane(l, g.rec.Why)
	}
}
