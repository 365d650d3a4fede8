package coordinator

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/gangd/gangd/internal/gang"
)

// Consul may be set back to an older state, by a snapshot that an operator
// restores. What was written since is forgotten; nodes and the blob store are not
// set back with it, and what they know better is believed.

// outrank: a keeper obeyed a later term than this one, and would refuse its orders.
// That is so where Consul was set back in new servers, whose indexes are lower. A
// higher epoch makes the next term the latest. Writing it ends the present one; a
// leader that was only deposed cannot write it.
//
// Whoever speaks for a node could end one term after another in that way. So the keeper
// shows the seal of the term, which only a leader can make: that there was a later term
// is true after a restore alone, and once the epoch is raised it is true no more.
func (c *Core) outrank(in KeeperAdmit) {
	if c.outranked || !c.cfg.Fence.Before(in.Term.Fence) || !c.cfg.SealKey.Proves(in.Term) {
		return
	}
	c.outranked = true
	epoch := max(in.Term.Epoch, c.cfg.Fence.Epoch) + 1
	c.note("Consul snapshot restore detected: a keeper has seen a later term; raising the epoch and stepping down", "lane", in.Lane, "keeper_term", in.Term, "term", c.cfg.Fence, "epoch", epoch)
	c.cut()
	c.out.Batches = append(c.out.Batches, gang.Batch{{Key: gang.EpochKey, Value: strconv.AppendUint(nil, epoch, 10)}})
}

// obeysNobody: a keeper holds to a later term than this one, and cannot prove that there
// was one. It would refuse each order, if it says the truth: only Nomad can end it.
func (c *Core) obeysNobody(l *lane, in KeeperAdmit) {
	why := fmt.Sprintf("keeper claims term %v, which cannot be verified", in.Term)
	c.note("stopping a lane that claims an unverified later term; the node may be compromised", "lane", l.rec.ID, "node", c.nodes.Name(l.rec.Node), "keeper_term", in.Term, "term", c.cfg.Fence)
	c.loseLane(l, why)
}

// endedInPart stops a gang that starts, if some lanes have run its attempt already, and others
// have not, or have run another gang since. Those would wait for ever for the first ones, which
// only say again how it ended.
func (c *Core) endedInPart(g *entry) bool {
	ended := func(l *lane) bool { return l.ended == g.run() }
	begins := func(l *lane) bool { return l.connected() && l.reached < partAccepted && !ended(l) }
	if g.rec.State != gang.Launching || !slices.ContainsFunc(g.lanes, ended) || !slices.ContainsFunc(g.lanes, begins) {
		return false
	}
	c.stop(g, gang.Preempting, "", "some members already completed this attempt before Consul was restored from a snapshot", nil)
	return true
}

// runsAnother handles a lane that runs, or has run, another attempt than its record says. The
// recorded gang is requeued. The lane ends, unless it is busy with work newer than the records.
func (c *Core) runsAnother(l *lane, in KeeperAdmit) {
	why := fmt.Sprintf("lane %s on %s is running an attempt that does not match its record in Consul", l.rec.ID, c.nodes.Name(l.rec.Node))
	newer := in.State == KeeperBusy && l.purge == purgeNone && !c.strays.superseded(in.Run)
	l.doom()
	if newer {
		l.conn = keeperConn{} // so that it gets no order to stop
	} else {
		c.note("closing a lane that is running an unexpected gang", "lane", l.rec.ID, "gang", l.rec.Gang, "runs", in.Run.Gang, "attempt", in.Run.Attempt)
		c.act(RefuseLane{l.keeper(), why})
	}
	if g := c.gangs.active(l.laneRun()); g != nil {
		c.stop(g, gang.Preempting, "", why, l)
	} else {
		c.endLane(l, why)
	}
	if newer {
		c.disown(l, in)
	}
}

// disown makes an orphan of a lane: its outdated record is deleted, and its job stays.
func (c *Core) disown(l *lane, in KeeperAdmit) {
	c.strays.orphan(l.rec.ID).job = l.rec.Job
	c.strays.place(l.rec.ID, l.rec.Node)
	l.purge, l.terminal = purgeDone, true
	c.closed(l)
	delete(c.lanes.forgotten, l.rec.ID)
	c.strays.admit(in)
}
