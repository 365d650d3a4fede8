package coordinator

import (
	"fmt"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// endLane has a lane closed: gently where its gang has finished, else by
// killing what runs. A lane whose keeper was never admitted has nothing to
// kill.
func (c *Core) endLane(l *lane, why string) {
	switch l.rec.State {
	case gang.LaneClosed:
		return
	case gang.LaneLost:
		if l.connected() {
			c.act(RefuseLane{l.keeper(), "the lane was lost: " + l.rec.Why})
		}
		return
	case gang.LaneClosing:
	default:
		l.rec.Why = clip(why)
		c.touch(l)
	}
	c.lanes.moveTo(l, gang.LaneClosing)
	l.awaitClose(c.now)
	switch {
	case l.connected() && (l.rec.Gang == "" || c.finishing(l)):
		c.act(CloseLane{l.keeper(), why})
	case l.connected():
		c.act(CancelRun{l.keeper(), l.laneRun(), why})
	case l.rec.Allocation == "":
		c.closed(l)
	}
}

func (c *Core) finishing(l *lane) bool {
	g := c.gangs.ofRun(l.laneRun())
	return g != nil && (g.rec.State == gang.Finishing || g.rec.State == gang.Succeeded)
}

// loseLane gives up on a lane whose keeper cannot be reached. Its gang restarts elsewhere, and its
// GPUs are withheld until its processes are known to be gone.
func (c *Core) loseLane(l *lane, why string) {
	if l.rec.State == gang.LaneLost || l.rec.State == gang.LaneClosed || !c.lanes.moveTo(l, gang.LaneLost) {
		return
	}
	l.rec.Why = clip(why)
	l.closeBy = zeroTime // what was ordered before may not have reached it
	c.touch(l)
	c.lanes.purge(l)
	c.nodes.AddFaults(l.rec.UUIDs)
	if l.connected() {
		c.lanes.startLease(l, 0)
	}
	if g := c.gangs.ofRun(l.laneRun()); g != nil && g.cause == causeGuessed && g.unfinished(l) {
		c.correct(g, l, failure.NodeLost, c.describeLoss(l, why)+"; its peers reported "+ClassPeerLost)
		g.avoid(l.rec.Node)
	}
	c.lost(l, why)
	c.endLane(l, why)
	c.lostDeadlines(l)
}

// lostDeadlines lets the gang of a lost lane go on once the keeper's lease, if any, has expired.
// So a gang with a writable volume never runs twice at once.
func (c *Core) lostDeadlines(l *lane) {
	reachable := l.connected() && !c.nodes.Silent(l.rec.UUIDs)
	if reachable {
		if l.awaitClose(c.now); l.closeOverdue(c.now) {
			c.abandon(l)
		}
	}
	// A record that was rebuilt after corruption names no GPUs, so no node can confirm its end.
	holdsNothing := len(l.rec.UUIDs) == 0 && l.rec.Gang == ""
	switch {
	case c.now.Before(l.leaseEnd):
	case !reachable && (!l.rec.Autonomous || holdsNothing || c.nodes.Decommissioned(l.rec.Node, l.rec.UUIDs)):
		l.terminal = true
		c.closed(l)
	case l.rec.Gang != "":
		c.detach(l)
	}
}

// closed: the processes of a lane are gone. Its gang is settled before its
// GPUs are free, so that a gang that is queued again stands in its old place
// when they are given away.
func (c *Core) closed(l *lane) {
	if l.rec.State == gang.LaneClosed || !c.lanes.moveTo(l, gang.LaneClosed) {
		return
	}
	l.conn = keeperConn{}
	c.touch(l)
	c.lanes.purge(l)
	if g := c.gangs.ofRun(l.laneRun()); g != nil {
		c.settle(g)
	}
	l.freeBy = c.now.Add(nomadFrees)
	c.release(l)
}

// release gives a closed lane's GPUs back to the engine once Nomad, too, counts
// them as free: before that it would find no room there for the next lane.
func (c *Core) release(l *lane) {
	if l.rec.State != gang.LaneClosed {
		return
	}
	nomadKnows := l.terminal || l.unlisted || l.purge == purgeDone && l.reached < partAllocated || !c.now.Before(l.freeBy)
	if !l.freed() && nomadKnows {
		c.lanes.cool(l)
		c.lanes.free(l)
		if l.rec.Gang != "" {
			if err := c.engine.tell(scheduler.Release{Seat: l.place()}); err != nil {
				c.fault("free the GPUs of lane %s: %w", l.rec.ID, err)
			}
		}
		c.lanes.unblock(l)
		c.endQuarantines(func(q gang.Quarantine) bool { return q.Lane == l.rec.ID })
		c.nodes.Refresh(l.rec.UUIDs) // its node may have another ID by now
		c.dropNode(l.rec.Node)
	}
	c.lanes.forget(l)
}

func (c *Core) lanePurged(in LanePurged) {
	l := c.lanes.get(in.Lane)
	if l == nil {
		c.strays.purged(in)
		return
	}
	l.purged(c.now, in.Err)
	if in.Err != nil {
		c.note("failed to purge lane jobs; will retry", "lane", in.Lane, "job", l.rec.Job, "error", in.Err)
		return
	}
	c.release(l)
}

// abandon: a lane that was told to close has not. Its gang goes on without it, as
// that of a lost one has; its GPUs are held until the keeper, or Nomad, says that its processes ended.
func (c *Core) abandon(l *lane) {
	l.abandon(fmt.Sprintf("processes did not exit after being killed; check for hung processes on %s", c.nodes.Name(l.rec.Node)))
	c.touch(l)
	c.note("lane did not close; its GPUs remain reserved", "lane", l.rec.ID, "gang", l.rec.Gang, "node", c.nodes.Name(l.rec.Node))
	c.isolate(l.rec.UUIDs, gang.Quarantine{Why: l.rec.Why, Gang: l.rec.Gang, Attempt: l.rec.Attempt, Lane: l.rec.ID})
	if g := c.gangs.ofRun(l.laneRun()); g != nil {
		c.settle(g)
	}
}
