package coordinator

import (
	"fmt"
	"strconv"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// admit handles a keeper's admission request. A lane admits only one allocation, and only while it is opening. The
// allocation is stored before the keeper gets the response. A keeper that was admitted before may reconnect.
func (c *Core) admit(in msg.KeeperAdmit) {
	if in.Allocation == "" { // in a lane's record, an empty ID means that no keeper was admitted
		c.step.AddAction(msg.RefuseLane{To: in.Keeper, Reason: "missing allocation ID"})
		return
	}
	c.raiseEpoch(in)
	if c.lanes.Get(in.Lane) == nil {
		c.admitStray(in)
		return
	}
	l := c.lanes.Admit(in)
	if l == nil {
		return
	}
	c.templates.ClearFault(l.Template())
	c.applyExitsOnceAllKnown(l.Run()) // apply recorded exits before the keeper repeats its own reports
	switch {
	case c.cfg.Fence.Before(in.Term.Fence) && !c.epochRaised:
		// The keeper would refuse every order, so only Nomad can stop it.
		c.step.Log("stopping a lane that claims an unverified later term; the node may be compromised",
			"lane", l.ID(), "node", c.nodes.Name(l.Node()), "keeper_term", in.Term, "term", c.cfg.Fence)
		c.stopper.loseLane(l, fmt.Sprintf("keeper claims term %v, which cannot be verified", in.Term))
	case l.State() == gang.LaneLost:
		c.step.Log("a lost lane has reconnected; stopping it", "lane", l.ID(), "node", c.nodes.Name(l.Node()))
		c.stopper.endLane(l, l.Why())
	case in.Run.Gang != "" && in.Run != l.Run() && (in.State == msg.KeeperBusy || in.State == msg.KeeperIdle && l.State() == gang.LaneBusy):
		c.handleRunMismatch(l, in)
	case c.launcher.readmitSwitched(l, in):
	case l.Gang() == "" && l.State() == gang.LaneIdle && in.State == msg.KeeperIdle:
		c.step.AddAction(msg.AdmitLane{To: l.Keeper()})
	case l.Yielding():
		c.step.AddAction(msg.AdmitLane{To: l.Keeper()})
		c.step.AddAction(c.gangs.YieldOrder(l))
	default:
		c.launcher.admitForGang(l, in)
	}
}

// admitStray handles a stray keeper: one whose run has no record in Consul. If the restore of a Consul snapshot has
// brought back an earlier attempt of the same gang, that earlier attempt is stopped.
func (c *Core) admitStray(in msg.KeeperAdmit) {
	c.strays.Admit(in)
	if g := c.gangs.Get(in.Run.Gang); g != nil && c.gangs.ActiveOfRun(g.Run()) != nil && c.strays.HasOrphanFor(g) {
		c.stopper.stop(g, gang.Preempting, "", "a later attempt is running, of which Consul has no record", nil)
	}
}

// resumeLane resumes the paused ranks of an active attempt. After a failover it first waits for the lanes that have
// no record to report, because they may be running a later attempt of the same gang.
func (c *Core) resumeLane(l *lanes.Lane) {
	if (!c.strays.Listed() || c.strays.Unreported() != "") && c.step.Now().Sub(c.restoredAt) < lanes.FailoverGrace {
		return
	}
	g := c.gangs.ActiveOfRun(l.Run())
	c.step.Log("resuming a paused lane", "lane", l.ID(), "gang", g.ID(), "since", l.PausedAt())
	c.gangs.EndPause(g, l.PausedAt()) // the order is sent after this write commits, so a deposed leader cannot send it
	c.lanes.Resume(l, g.KeeperMaxRun())
}

// raiseEpoch raises the epoch if a keeper has seen a later term, and would therefore refuse this term's orders. That
// happens after a Consul snapshot is restored to new servers, whose indexes are lower. The write ends this term, and
// makes the next term the latest. A leader that was merely deposed cannot commit the write.
//
// The keeper must present the term's seal, which only a leader can create. Otherwise a compromised node could end
// every term. Once the epoch is raised, the same seal has no further effect.
func (c *Core) raiseEpoch(in msg.KeeperAdmit) {
	if c.epochRaised || !c.cfg.Fence.Before(in.Term.Fence) || !c.cfg.SealKey.Verify(in.Term) {
		return
	}
	c.epochRaised = true
	epoch := max(in.Term.Epoch, c.cfg.Fence.Epoch) + 1
	c.step.Log("Consul snapshot restore detected: a keeper has seen a later term; raising the epoch and stepping down",
		"lane", in.Lane, "keeper_term", in.Term, "term", c.cfg.Fence, "epoch", epoch)
	c.step.EndBatch()
	c.step.Write(gang.Batch{{Key: gang.EpochKey, Value: strconv.AppendUint(nil, epoch, 10)}})
}

// handleRunMismatch handles a lane that is running, or has run, a different attempt from the one in its record. The
// recorded gang is requeued. The lane is closed, unless it is running an attempt that is newer than the records in
// Consul.
func (c *Core) handleRunMismatch(l *lanes.Lane, in msg.KeeperAdmit) {
	why := fmt.Sprintf("lane %s on %s is running an attempt that does not match its record in Consul", l.ID(), c.nodes.Name(l.Node()))
	newerThanRecord := in.State == msg.KeeperBusy && l.PurgeState() == lanes.PurgeNone && !c.strays.Superseded(in.Run)
	c.lanes.Retire(l)
	if newerThanRecord {
		c.lanes.SuppressOrders(l)
	} else {
		c.step.Log("closing a lane that is running an unexpected gang", "lane", l.ID(), "gang", l.Gang(), "runs", in.Run.Gang, "attempt", in.Run.Attempt)
		c.step.AddAction(msg.RefuseLane{To: l.Keeper(), Reason: why})
	}
	if g := c.gangs.ActiveOfRun(l.Run()); g != nil {
		c.stopper.stop(g, gang.Preempting, "", why, l)
	} else {
		c.stopper.endLane(l, why)
	}
	if newerThanRecord {
		c.strays.Adopt(l)
		c.lanes.Disown(l, c.stopper.handleLaneClosed)
		c.admitStray(in)
	}
}
