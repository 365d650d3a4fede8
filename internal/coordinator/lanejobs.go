package coordinator

import (
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

// observeNomad takes in what Nomad says of lanes, and how calls to it went.
func (c *Core) observeNomad(in Input) {
	switch in := in.(type) {
	case LaneJobsListed:
		c.listLaneJobs(in.Jobs, c.now.Add(-in.Age))
		c.pools.nomadListed()
	case LaneJobChanged:
		c.laneJob(in.Job)
	case LaneJobRemoved:
		if l := c.lanes.get(in.Lane); l != nil && l.purge == purgeNone {
			c.laneJobGone(l)
		}
		c.strays.removed(in.Lane)
	case LaneBlocked:
		if l := c.lanes.get(in.Lane); l != nil && l.rec.State == gang.LaneOpening && l.blockedSince.IsZero() {
			l.blockedSince, l.blockedWhy, l.mismatch = c.now, in.Reason, in.Mismatch
			if c.takenPort(l) == "" {
				c.makeRoom(l)
			}
		}
	case TemplatePlacement:
		c.templateNodes.update(in)
	case JobsBlocked:
		c.blockedJobs.set(in.Groups)
	case LaneOpened:
		c.laneOpened(in)
	case LanePurged:
		c.lanePurged(in)
	}
}

// listLaneJobs compares all pinned parents in Nomad with the lanes there
// should be.
func (c *Core) listLaneJobs(jobs []LaneJob, listedAt time.Time) {
	listed := make(map[gang.LaneID]bool, len(jobs))
	for _, j := range jobs {
		listed[j.Lane] = true
		l := c.lanes.get(j.Lane)
		if l == nil {
			c.strays.observe(j)
			continue
		}
		if l.purge == purgeDone {
			c.lanes.purgeAnew(l)
		}
		c.laneJob(j)
	}
	c.strays.prune(listed)
	for _, l := range c.lanes.all() {
		switch {
		case listed[l.rec.ID] || l.reached < partDispatched || listedAt.Sub(l.openedAt) <= blockedAfter:
		case l.inherited && l.placed == "" && l.rec.Allocation != "" && c.gangs.active(l.laneRun()) != nil:
			// This agent may have the wrong namespace. If the job is really gone, Nomad stops the keeper.
			l.unlisted = true
			l.doom()
		default:
			c.laneJobGone(l)
		}
	}
}

// laneJob takes in how a lane's allocation stands. News of an allocation often
// comes after its lane is forgotten; only one that is to live is then a stray: a call of a
// leader that was deposed may open a lane after it was purged.
func (c *Core) laneJob(j LaneJob) {
	l := c.lanes.get(j.Lane)
	if l == nil {
		node, late := c.lanes.recentlyDeleted(j.Lane)
		if late && j.Allocation != "" {
			c.nodes.EndBackoff(node)
		}
		if c.strays.tracks(j.Lane) || !j.Ended && !j.Ending && (!late || j.Allocation != "") {
			c.strays.observe(j)
		}
		return
	}
	if anew := j.Allocation != l.placed && j.Allocation != l.rec.Allocation; anew && !j.Ended && !j.Ending && l.purge != purgeNone {
		c.lanes.purgeAnew(l)
	}
	c.lanes.reach(l, partDispatched)
	if j.Allocation != "" {
		if l.placed == "" || j.Ended {
			c.nodes.EndBackoff(l.rec.Node)
		}
		l.placed = j.Allocation
		if j.Message != "" && l.startedAt.IsZero() { // the client has reported a task event
			l.startedAt = c.now
		}
		l.variable.observe(j.MissingVariable, c.now)
		c.lanes.reach(l, partAllocated)
	}
	if j.Lost && l.rec.Allocation != "" {
		return // Nomad has only missed heartbeats, which says nothing about the processes
	}
	if j.Preempted && (l.rec.Allocation == "" || j.Allocation == l.rec.Allocation) {
		c.preempted(l, j.Message)
	}
	if !j.Ended || (l.rec.Allocation != "" && j.Allocation != "" && j.Allocation != l.rec.Allocation) {
		return
	}
	if l.rec.State == gang.LaneOpening && l.rec.Allocation == "" && j.Allocation == "" && !j.Stopped {
		return
	}
	l.terminal = true
	l.doom()
	why := fmt.Sprintf("allocation on %s ended: %s", c.nodes.Name(l.rec.Node), j.Message)
	if j.Invalid {
		c.invalid(l, "rejected its config", why)
	}
	switch {
	case l.rec.State == gang.LaneClosed:
		c.release(l)
		return
	case j.WrongGPUs && c.gangs.active(l.laneRun()) != nil:
		c.fail(c.gangs.active(l.laneRun()), failure.NodeFull, why, l)
	case j.Stopped:
		c.endedByNomad(l, why)
	case j.Lost && c.gangs.active(l.laneRun()) != nil:
		c.fail(c.gangs.active(l.laneRun()), failure.NodeExcluded, why, l)
	case l.inherited && l.rec.Allocation == "" && c.gangs.active(l.laneRun()) != nil:
		// Its keeper gives up when no leader admits it, as during a Consul outage.
		c.fail(c.gangs.active(l.laneRun()), failure.LeaderUnavailable, "leader failover before the lane was admitted: "+why, l)
	case l.rec.State == gang.LaneOpening || l.rec.State == gang.LaneIdle:
		c.unfit(l, why)
	default:
		c.lost(l, why)
	}
	c.closed(l)
}

// laneJobGone: a job of a lane was stopped in Nomad, or is gone from it. Its
// gang leaves the lane even where the keeper runs on, as it does when only the
// pinned parent is stopped.
func (c *Core) laneJobGone(l *lane) {
	const why = "Nomad job was stopped or purged"
	l.doom()
	if l.rec.Gang == "" {
		c.closeIdle(l, why) // Nomad may give its GPUs to others
		return
	}
	c.endedByNomad(l, fmt.Sprintf("member %d on %s was stopped through Nomad: %s", l.rec.Member, c.nodes.Name(l.rec.Node), why))
	if l.rec.Allocation == "" {
		c.closed(l)
	}
}

func (c *Core) laneOpened(in LaneOpened) {
	l := c.lanes.get(in.Lane)
	if l == nil {
		return
	}
	if in.Err == nil {
		l.rec.TemplateVersion = in.Version
		c.lanes.reach(l, partDispatched)
		l.openedAt = c.now
		return
	}
	if errors.Is(in.Err, ErrTemplateDenied) {
		c.templateFaults.record(c.now, l.rec.Template, in.Err.Error(), "see terraform/policies/gangd.nomad.policy.hcl")
	}
	g := c.gangs.ofRun(l.laneRun())
	switch {
	case g == nil || l.rec.State != gang.LaneOpening:
	case errors.Is(in.Err, ErrTemplateVersion) && l.rec.TemplateVersion != 0:
		c.templateChanged(g, l, in.Err)
	case errors.Is(in.Err, ErrGangDenied):
		c.fail(g, failure.Fatal, in.Err.Error(), nil)
	case errors.Is(in.Err, ErrTemplate):
		c.fail(g, failure.TemplateUnavailable, templateUnavailable(g.rec.Template, in.Err), nil)
	case errors.Is(in.Err, ErrTemplateVersion): // of the newest, which cannot be gone
		c.unfit(l, fmt.Sprintf("failed to open lane on %s: %v", c.nodes.Name(l.rec.Node), in.Err))
	default:
		c.notOpened(g, l, in.Err)
	}
}
