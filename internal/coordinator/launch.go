package coordinator

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// launch begins an attempt that the engine decided on: the gang's record says
// where, then the lanes are opened side by side.
func (c *Core) launch(d scheduler.Start) {
	g := c.gangs.get(d.ID)
	if g == nil || d.Attempt != g.rec.Attempt+1 {
		c.fault("launch gang %s, attempt %d: unexpected start decision", d.ID, d.Attempt)
		return
	}
	c.queue.setInEngine(g, false)
	if g.rec.Attempt == 0 {
		c.queue.waitOver(g)
	}
	if !c.move(g, gang.Launching) {
		return
	}
	g.rec.Attempt, g.rec.Fence = d.Attempt, c.cfg.Fence
	g.rec.Members, g.rec.Owed = slices.Clone(d.Placement), d.Owed
	g.rest(zeroTime)
	g.rec.Times = gang.Times{Queued: g.rec.Times.Queued, Decided: gang.Millis(c.now)}
	g.begin()
	g.rec.Saves = g.rec.Saves || g.spec.Checkpoint != nil
	g.readyBy = c.now.Add(c.readyTimeout(g))
	g.lanes = make([]*lane, len(d.Placement))
	for i := range d.Placement {
		m := &g.rec.Members[i]
		if l := c.lanes.fitting(g, *m); l != nil {
			c.reuseLane(l, g, i, d)
			m.Lane, g.lanes[i] = l.rec.ID, l
			continue
		}
		m.Lane = c.strays.installation.LaneID(d.ID, g.rec.Fence, d.Attempt, i)
		g.lanes[i] = c.openLane(g, i, *m)
	}
	c.stats.launched(g)
	c.health.started(g)
	c.startMembers(g)
}

func (c *Core) openLane(g *entry, member int, m gang.Member) *lane {
	l := &lane{rec: gang.Lane{
		Version: gang.SchemaVersion, ID: m.Lane, State: gang.LaneOpening,
		Node: m.Node, NodeName: c.nodes.Name(m.Node), GPUs: m.GPUs, UUIDs: c.engine.uuids(m),
		Template: g.rec.Template, TemplateVersion: c.gangs.templateVersion(g.rec.Template), Fence: c.cfg.Fence,
		Job: gang.LaneJobID(g.rec.Template, m.Node, m.Lane), RunAs: g.spec.RunAs,
	}}
	l.seat(g, member, c.now, c.lostAfter(g))
	c.lanes.setParkBudget(l, g)
	c.lanes.price(l)
	c.lanes.add(l)
	c.lanes.holds(l)
	c.lanes.forgetParked(l)
	c.touch(l)
	c.openWhenFree(l)
	return l
}

func (l *lane) open(overrides *gang.Overrides) OpenLane {
	return OpenLane{Lane: l.rec.ID, Template: l.rec.Template, TemplateVersion: l.rec.TemplateVersion, Node: l.rec.Node, UUIDs: l.rec.UUIDs, Job: l.rec.Job, Overrides: overrides}
}

// admit answers a keeper that asks to be let in. One allocation is admitted a
// lane, and only while the lane is opening; it is written down first. A keeper
// that was admitted before is let go on.
func (c *Core) admit(in KeeperAdmit) {
	if in.Allocation == "" { // a lane without one counts as one that nobody was let into
		c.act(RefuseLane{in.Keeper, "missing allocation ID"})
		return
	}
	c.outrank(in)
	if c.lanes.get(in.Lane) == nil {
		c.strays.admit(in)
		return
	}
	l := c.lanes.letIn(in)
	if l == nil {
		return
	}
	delete(c.templateFaults, l.rec.Template)
	c.lanes.connect(l, in)
	switch {
	case c.cfg.Fence.Before(in.Term.Fence) && !c.outranked:
		c.obeysNobody(l, in)
	case l.rec.State == gang.LaneLost:
		c.note("a lost lane has reconnected; stopping it", "lane", l.rec.ID, "node", c.nodes.Name(l.rec.Node))
		c.endLane(l, l.rec.Why)
	case in.Run.Gang != "" && in.Run != l.laneRun() && (in.State == KeeperBusy || in.State == KeeperIdle && l.rec.State == gang.LaneBusy):
		c.runsAnother(l, in)
	case c.readmitSwitched(l, in):
	case l.rec.Gang == "" && l.rec.State == gang.LaneIdle && in.State == KeeperIdle:
		c.act(AdmitLane{To: l.keeper()})
	case l.yielding():
		c.act(AdmitLane{To: l.keeper()})
		c.act(l.yield(c.gangs.ofRun(l.laneRun())))
	default:
		c.admitForGang(l, in)
	}
}

// letIn returns the lane of a keeper that may be let in, and refuses any other.
func (p *lanePool) letIn(in KeeperAdmit) *lane {
	l := p.get(in.Lane)
	if l.rec.Allocation == lostRecord && l.rec.State == gang.LaneLost {
		l.rec.Allocation = in.Allocation // what its damaged record said: it is to end
		p.touch(l)
	}
	switch {
	case l.rec.State == gang.LaneClosed:
		p.act(RefuseLane{in.Keeper, fmt.Sprintf("lane %s is closed: %s", l.rec.ID, l.rec.Why)})
		return nil
	case l.rec.Allocation == "" && l.rec.State == gang.LaneOpening:
		l.rec.Allocation = in.Allocation
		p.touch(l)
		p.reach(l, partAdmitted)
	case l.rec.Allocation != in.Allocation:
		p.act(RefuseLane{in.Keeper, fmt.Sprintf("lane %s is %s and belongs to allocation %q", l.rec.ID, l.rec.State, l.rec.Allocation)})
		return nil
	}
	return l
}

// admitForGang lets the keeper of a lane in that has a gang, and has it go on with that.
func (c *Core) admitForGang(l *lane, in KeeperAdmit) {
	if c.gangs.active(l.laneRun()) == nil || l.rec.State == gang.LaneClosing {
		c.endLane(l, "gang was stopped")
		return
	}
	if in.State == KeeperIdle && c.endedInPart(c.gangs.active(l.laneRun())) {
		return
	}
	g, admit := c.gangs.active(l.laneRun()), AdmitLane{To: l.keeper()}
	if in.State != KeeperBusy && in.Run != g.run() && len(l.lacks(g)) > 0 {
		c.outdatedKeeper(g, l)
		return
	}
	if in.State == KeeperNew {
		l.load.began = c.now
		c.lanes.setParkBudget(l, g)
		admit.OpenedFor = new(g.memberRun(l, l.rec.Member))
		admit.OpenedFor.ParkBytes = l.rec.ParkBytes
	}
	if in.State == KeeperBusy && !g.noSpec {
		admit.MaxRun = new(g.runTimeLeft()) // it may have missed an update
	}
	c.act(admit)
	switch in.State {
	case KeeperIdle:
		l.load.began = zeroTime   // the load ended while the keeper was disconnected
		l.prefetch = prefetchNone // the order or its answer may be lost
		c.ready(l)
	case KeeperBusy:
		c.checkpoints.remind(c.gangs.active(l.laneRun()), l)
	}
}

// ready: all ranks of a lane are up.
func (c *Core) ready(l *lane) {
	g := c.gangs.ofRun(l.laneRun())
	if g == nil || g.rec.State != gang.Launching || l.reached >= partAccepted || l.switching() || !c.lanes.moveTo(l, gang.LaneIdle) {
		return
	}
	c.lanes.reach(l, partReady)
	c.startMembers(g)
}

// startMembers is the start barrier: once all lanes of the gang are ready,
// member 0 is told to run, and once it has answered with its port, the others.
// A lane that was told and did not answer is told again when it comes back.
func (c *Core) startMembers(g *entry) {
	for _, l := range g.lanes {
		if l.reached < partReady {
			return
		}
	}
	if c.endedInPart(g) || !c.checkpointSettled(g) {
		return
	}
	if g.rec.Times.Ready == 0 {
		g.rec.Times.Ready = gang.Millis(c.now)
	}
	if g.spec.Warmup {
		c.finishWarmup(g)
		return
	}
	if err := c.gangs.checkInputs(g); err != nil {
		c.fail(g, failure.Fatal, err.Error(), nil)
		return
	}
	if !c.prefetchAll(g) {
		return
	}
	if g.lanes[0].reached < partAccepted {
		c.startMember(g, 0)
		return
	}
	for member, l := range g.lanes {
		if l.reached < partAccepted {
			c.startMember(g, member)
		}
	}
}

// memberRun is the part of a member's run order that is known when its lane opens.
func (g *entry) memberRun(l *lane, member int) StartRun {
	return StartRun{
		To: l.keeper(), Run: g.run(), Member: member, FirstRank: g.rec.Members[:member].GPUs(), World: g.rec.Members.GPUs(),
		Tenant: g.rec.Tenant, Tier: g.rec.Tier, RunAs: g.spec.RunAs, Overrides: g.spec.Overrides, Pins: g.spec.Pins, Accepted: g.rec.Accepted,
		SingleUse: g.spec.Reuse == gang.ReuseNever && g.spec.Video == "", Video: g.spec.Video != "", Model: g.spec.Model,
	}
}

func (c *Core) startMember(g *entry, member int) {
	l := g.lanes[member]
	l.order = orderRun
	order := g.memberRun(l, member)
	order.Params, order.Inputs, order.Resume, order.Prefetch = g.spec.Params, g.spec.Inputs, g.resumed, l.prefetching()
	order.Pipeline, order.Checkpoint = c.gangs.pipelineRun(g), g.spec.CheckpointOptions()
	order.LostAfter, order.MaxRun = l.lostAfter(), g.runTimeLeft()
	if member > 0 {
		order.MasterAddress, order.MasterPort, order.RshTicket = g.lanes[0].address, g.lanes[0].port, g.lanes[0].rshTicket
	}
	for _, other := range g.lanes {
		for range other.rec.GPUs {
			order.Peers = append(order.Peers, other.address)
		}
	}
	c.act(order)
}

// accepted: a lane handed the order to run to its ranks.
func (c *Core) accepted(l *lane, in KeeperAccepted) {
	g := c.gangs.ofRun(in.Run)
	if g != nil && in.Mute {
		g.becomeMute(c.now)
		l.killGrace = in.KillGrace
	}
	if g == nil || l.reached >= partAccepted || g.rec.State != gang.Launching || l.laneRun() != in.Run {
		return
	}
	l.parking.change, l.parking.unseen = nil, nil // keepers accept runs only for their active model
	c.estimator.loaded(g, l)
	c.lanes.reach(l, partAccepted)
	c.lanes.moveTo(l, gang.LaneIdle)
	c.lanes.moveTo(l, gang.LaneBusy)
	c.touch(l)
	if l.rec.Member == 0 {
		l.port, l.rshTicket = in.MasterPort, in.RshTicket
		c.startMembers(g)
	}
	for _, other := range g.lanes {
		if other.reached < partAccepted {
			return
		}
	}
	if c.move(g, gang.Running) {
		g.rec.Times.Started = gang.Millis(c.now)
		g.runBegan = c.now
		if g.mute {
			c.stats.stepped(g) // it will report no step
		}
		if err := c.engine.tell(scheduler.Began{ID: g.rec.ID, Attempt: g.rec.Attempt}); err != nil {
			c.fault("report gang start to scheduler: %w", err)
		}
	}
}
