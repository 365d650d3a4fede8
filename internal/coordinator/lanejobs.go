package coordinator

import (
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/templates"
	"github.com/gangd/gangd/internal/gang"
)

// blockedLaneTimeout is how long a lane may stay blocked in Nomad before its attempt fails. A short block is normal,
// because the previous allocation on the lane's GPUs may still be ending.
const blockedLaneTimeout = 5 * time.Second

// listLaneJobs reconciles the lanes with Nomad's complete list of their parent jobs.
func (c *Core) listLaneJobs(jobs []msg.LaneJob, listedAt time.Time) {
	listed := make(map[gang.LaneID]bool, len(jobs))
	for _, j := range jobs {
		listed[j.Lane] = true
		l := c.lanes.Get(j.Lane)
		if l == nil {
			c.strays.Observe(j)
			continue
		}
		if l.PurgeState() == lanes.PurgeDone {
			c.lanes.PurgeAgain(l)
		}
		c.handleLaneJobChanged(j)
	}
	c.strays.Prune(listed)
	for _, l := range c.lanes.All() {
		switch {
		case listed[l.ID()] || l.Stage() < lanes.Dispatched || listedAt.Sub(l.OpenedAt()) <= blockedLaneTimeout:
		case l.Inherited() && l.PlacedAllocation() == "" && l.Allocation() != "" && c.gangs.ActiveOfRun(l.Run()) != nil:
			// This agent may be configured with the wrong Nomad namespace. If the job is really gone, Nomad stops the keeper.
			c.lanes.MarkJobUnlisted(l)
		default:
			c.handleLaneJobGone(l)
		}
	}
}

// handleLaneJobChanged applies the state of a lane's allocation. Updates often arrive after the lane was deleted, and
// most of those are ignored. A live allocation of a deleted lane is treated as a stray, because a deposed leader's call
// to Nomad can reopen a purged lane.
func (c *Core) handleLaneJobChanged(j msg.LaneJob) {
	l := c.lanes.Get(j.Lane)
	if l == nil {
		node, recentlyDeleted := c.lanes.RecentlyDeleted(j.Lane)
		if recentlyDeleted && j.Allocation != "" {
			c.health.EndBackoff(node)
		}
		if c.strays.Tracks(j.Lane) || !j.Ended && !j.Ending && (!recentlyDeleted || j.Allocation != "") {
			c.strays.Observe(j)
		}
		return
	}
	if j.Allocation != "" && (l.PlacedAllocation() == "" || j.Ended) {
		c.health.EndBackoff(l.Node())
	}
	c.lanes.ObserveJob(l, j)
	if j.Lost && l.Allocation() != "" {
		return // Nomad has only missed heartbeats, which says nothing about the processes
	}
	if j.Preempted && (l.Allocation() == "" || j.Allocation == l.Allocation()) {
		c.preemptedByNomad(l, j.Message)
	}
	if !j.Ended || (l.Allocation() != "" && j.Allocation != "" && j.Allocation != l.Allocation()) {
		return
	}
	if l.State() == gang.LaneOpening && l.Allocation() == "" && j.Allocation == "" && !j.Stopped {
		return
	}
	if c.awaitsRecordedExit(l) {
		c.lanes.PostponeEnd(l, j)
		c.applyExitsOnceAllKnown(l.Run())
		return
	}
	c.handleLaneJobEnded(l, j)
}

// handleLaneJobEnded handles the end of a lane's allocation.
func (c *Core) handleLaneJobEnded(l *lanes.Lane, j msg.LaneJob) {
	c.lanes.MarkAllocationEnded(l)
	why := fmt.Sprintf("allocation on %s ended: %s", c.nodes.Name(l.Node()), j.Message)
	if j.Invalid {
		c.stopper.handleTemplateRejected(l, "rejected its config", why)
	}
	switch g := c.gangs.ActiveOfRun(l.Run()); {
	case l.State() == gang.LaneClosed:
		c.stopper.release(l)
		return
	case j.WrongGPUs && g != nil:
		c.stopper.Fail(g, failure.NodeFull, why, l)
	case j.Stopped:
		c.stopper.endedByNomad(l, why)
	case !j.Failed && !j.Lost && l.State() == gang.LaneBusy && l.AwaitsReconnect():
		// A busy lane exits with 0 only if it was stopped, for example by a shutdown that was not reported to any leader.
		c.stopper.endedByNomad(l, why)
	case j.Lost && g != nil:
		c.stopper.Fail(g, failure.NodeExcluded, why, l)
	case l.Inherited() && l.Allocation() == "" && g != nil:
		// The keeper gives up when no leader admits it, as happens during a Consul outage.
		c.stopper.Fail(g, failure.LeaderUnavailable, "leader failover before the lane was admitted: "+why, l)
	case l.State() == gang.LaneOpening || l.State() == gang.LaneIdle:
		c.stopper.failNotReady(l, why)
	case g == nil && !l.Connected() && !l.AwaitsReconnect(): // its keeper died without a last report
		c.stopper.blameLoss(l, why)
	default:
		c.stopper.failLost(l, why)
	}
	c.pools.HandleLaneInterrupted(l)
	c.stopper.awaitLostWriter(l) // Nomad does not wait for processes that hang in a write
	c.stopper.handleLaneClosed(l)
}

// handleLaneJobGone handles a lane whose Nomad job was stopped or purged. Its gang is requeued even if the keeper is
// still running, which happens when only the parent job is stopped.
func (c *Core) handleLaneJobGone(l *lanes.Lane) {
	const why = "Nomad job was stopped or purged"
	c.lanes.Retire(l)
	if l.Gang() == "" {
		c.stopper.closeIdle(l, why) // Nomad may give its GPUs to other jobs
		return
	}
	c.pools.HandleLaneInterrupted(l)
	c.stopper.endedByNomad(l, fmt.Sprintf("member %d on %s was stopped through Nomad: %s", l.Member(), c.nodes.Name(l.Node()), why))
	if l.Allocation() == "" {
		c.stopper.handleLaneClosed(l)
	}
}

func (c *Core) handleLaneOpened(in msg.LaneOpened) {
	l := c.lanes.Get(in.Lane)
	if l == nil {
		return
	}
	if in.Err == nil {
		c.lanes.MarkOpened(l, in.Version)
		return
	}
	if errors.Is(in.Err, msg.ErrTemplateDenied) {
		c.templates.RecordFault(l.Template(), in.Err.Error(), "see terraform/policies/gangd.nomad.policy.hcl")
	}
	g := c.gangs.OfRun(l.Run())
	switch {
	case g == nil || l.State() != gang.LaneOpening:
	case errors.Is(in.Err, msg.ErrTemplateVersion) && l.TemplateVersion() != 0:
		// Drop the missing version, or the retry could use it again before Nomad reports the next one.
		c.templates.DropVersion(l.Template(), l.TemplateVersion())
		c.stopper.Fail(g, failure.TemplateChanged, fmt.Sprintf("template %s changed while lanes were opening: %v", l.Template(), in.Err), nil)
	case errors.Is(in.Err, msg.ErrGangDenied):
		c.stopper.Fail(g, failure.Fatal, in.Err.Error(), nil)
	case errors.Is(in.Err, msg.ErrTemplate):
		c.stopper.Fail(g, failure.TemplateUnavailable, templates.Unavailable(g.Template(), in.Err), nil)
	case errors.Is(in.Err, msg.ErrTemplateVersion): // the lane requested no particular version, so there is no version to drop
		c.stopper.failNotReady(l, fmt.Sprintf("failed to open lane on %s: %v", c.nodes.Name(l.Node()), in.Err))
	default:
		c.launcher.handleNotOpened(g, l, in.Err)
	}
}

// closeIdleOnNode closes the idle lanes on the node of a blocked lane. They hold CPU and memory that the engine counts as free.
func (c *Core) closeIdleOnNode(l *lanes.Lane) {
	for _, other := range c.lanes.All() {
		if other.Node() == l.Node() {
			c.stopper.closeIdle(other, "CPU and memory are needed for another gang")
		}
	}
}

func (c *Core) handleLanePurged(in msg.LanePurged) {
	l := c.lanes.Get(in.Lane)
	if l == nil {
		c.strays.HandlePurgeResult(in)
		return
	}
	c.lanes.HandlePurgeResult(l, in.Err)
	if in.Err == nil {
		c.stopper.release(l)
	}
}

// preemptedByNomad requeues the gang of a lane that Nomad preempted, without spending a retry. The gang backs off and
// avoids the node, so that it is not preempted repeatedly.
func (c *Core) preemptedByNomad(l *lanes.Lane, message string) {
	g := c.gangs.OfRun(l.Run())
	why := fmt.Sprintf("member %d on %s was preempted by Nomad: %s", l.Member(), c.nodes.Name(l.Node()), message)
	switch {
	case g == nil || l.Stage() >= lanes.Done || !c.lanes.MarkPreempted(l):
	case c.gangs.ActiveOfRun(l.Run()) != nil:
		c.gangs.AvoidNode(g, l.Node())
		c.gangs.BackOff(g, c.step.Now().Add(gang.Backoff(2)))
		c.stopper.stop(g, gang.Preempting, "", why, l)
	case g.State() == gang.Preempting: // its keeper reported the stop first
		c.gangs.BackOff(g, c.step.Now().Add(gang.Backoff(2)))
		c.gangs.CorrectCause(g, l, "", why)
		c.gangs.AvoidNode(g, l.Node())
	}
}
