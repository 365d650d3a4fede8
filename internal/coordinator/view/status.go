package view

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// Describe returns a gang's status. full adds its specification and attempts.
func (v *Reader) Describe(g *gangs.Gang, full bool, explainer *scheduler.Explainer) ganginfo.Status {
	return v.describeInto(g, full, explainer, new(ganginfo.WaitReason))
}

// describeInto is like Describe, but stores any wait reason in wait, so that a listing can allocate all of them together.
func (v *Reader) describeInto(g *gangs.Gang, full bool, explainer *scheduler.Explainer, wait *ganginfo.WaitReason) ganginfo.Status {
	s := ganginfo.Status{Record: g.Record()}
	if full {
		s.Spec = g.Spec().WithoutSecrets()
		s.AwaitsUpload = v.src.Uploads.Uploading(g.ID())
	} else {
		s.Attempts = nil
	}
	for _, id := range g.AvoidedNodes() {
		s.AvoidNames = append(s.AvoidNames, v.nodeName(g, id))
	}
	switch {
	case g.LaneInBatchQueue() != nil:
		s.Reason = "waiting in " + g.LaneInBatchQueue().BatchQueue() + "; see `gangd doctor`"
	case g.AwaitsDispatch():
		s.Reason = "waiting for Nomad to place other lanes (limits.lanes_opening)"
	case g.State() == gang.Queued && !v.Deciding():
		s.SetWait(&ganginfo.WaitReason{Code: client.WaitStarting, Detail: "the new leader is still reconciling cluster state"})
	case g.Blocked():
		v.src.Gangs.DescribeBlocked(g, &s)
	case g.State() == gang.Queued && !g.InEngine() && v.src.Templates.Problem(g.Template()) != "":
		s.SetWait(&ganginfo.WaitReason{Code: client.WaitTemplateUnavailable, Detail: v.src.Templates.Problem(g.Template())})
	case g.State() == gang.Queued && !g.InEngine() && v.src.Strays.HasOrphanFor(g):
		s.SetWait(&ganginfo.WaitReason{Code: client.WaitBackoff, Detail: "an attempt that Consul has no record of is still running; `gangd doctor -fix` stops it"})
	case g.State() == gang.Queued && !g.InEngine():
		detail := fmt.Sprintf("backing off until %s: %s", g.NotBefore().UTC().Format(time.TimeOnly), g.Why())
		*wait = ganginfo.WaitReason{Code: client.WaitBackoff, Detail: detail}
		v.expectStart(g, 0, wait)
		s.SetWait(wait)
	case g.State() == gang.Queued:
		if reason, position, waits := explainer.Reason(g.ID()); waits {
			*wait = reason
			if !explainer.Unmatched(g.ID()) { // if no node matches the gang, no download would help it
				v.src.Caches.Explain(g.ID(), wait)
			}
			v.src.Pools.Explain(g, wait)
			v.src.Disks.ExplainWait(wait)
			v.src.Health.ExplainWait(wait)
			v.explainRules(g, wait)
			v.explainHold(g, wait)
			v.expectStart(g, position, wait)
			s.SetWait(wait)
			s.Position = position
		}
	}
	if g.State().Placed() {
		s.Progress = new(g.Progress())
		if stop := g.PendingStop(); g.StopRequested() {
			detail := fmt.Sprintf("a %s is waiting for its next save, until %s UTC", stop.Action, time.UnixMilli(stop.Deadline).UTC().Format(time.DateTime))
			s.SetWait(&ganginfo.WaitReason{Code: client.WaitLastSave, Detail: detail})
		}
		if detail := v.storeWaitDetail(g); detail != "" {
			s.SetWait(&ganginfo.WaitReason{Code: client.WaitBlobStore, Detail: detail})
		}
		if detail := v.src.Liveness.SuspectDetail(g); detail != "" {
			s.SetWait(&ganginfo.WaitReason{Code: client.WaitNodeSuspect, Detail: detail})
		}
	}
	for i, m := range g.Members() {
		ms := client.MemberStatus{Member: i, Node: m.Node, NodeName: v.nodeName(g, m.Node), GPUs: m.GPUs, Lane: string(m.Lane)}
		if l := v.src.Lanes.Get(m.Lane); l != nil && l.Run() == g.Run() {
			ms.LaneState = string(l.State())
			ms.Job = l.Job()
			ms.Allocation = l.AnyAllocation()
			ms.UUIDs = l.UUIDs()
			ms.Ports = l.Addresses(g.Spec().Overrides)
			ms.Done = g.State() == gang.Running && !g.HasUnfinishedMemberOn(l)
		} else if g.State() == gang.Running { // the member finished early
			ms.LaneState = string(gang.LaneIdle)
			ms.Allocation = g.Lanes()[i].AnyAllocation()
			ms.Done = true
		} else {
			ms.LaneState = string(formerLaneState(l))
			ms.Allocation = g.EndedAttempt().Allocation(i)
		}
		s.Lanes = append(s.Lanes, ms)
	}
	v.describeGPUs(g, &s)
	return s
}

// explainHold replaces the wait reason of a held gang with the cause of the hold, unless its tenant requested the hold.
func (v *Reader) explainHold(g *gangs.Gang, wait *ganginfo.WaitReason) {
	switch {
	case g.OperatorHold() && g.Why() == "paused":
		*wait = ganginfo.WaitReason{Code: client.WaitHeld, Detail: "paused; `gangd release` with an operator token continues it"}
	case g.OperatorHold():
		*wait = ganginfo.WaitReason{Code: client.WaitHeld, Detail: "held by an operator"}
	case !g.Held() && len(g.LostWriters()) > 0:
		writer := v.src.Queue.DescribeWriterWait(g)
		*wait = ganginfo.WaitReason{Code: client.WaitHeld, Detail: writer.Problem + "; " + writer.Remedy}
	case !g.Held() && g.IsCheck():
		*wait = v.src.Checks.WaitReason(g)
	case !g.Held() && v.src.Budgets.Exhausted(g) != "":
		*wait = ganginfo.WaitReason{Code: client.WaitBudget, Detail: v.src.Budgets.Exhausted(g)}
	}
}

// nodeName returns a node's name. For a node that has left the cluster, it uses the name in the gang's attempts.
func (v *Reader) nodeName(g *gangs.Gang, id string) string {
	if name := v.src.Nodes.Name(id); name != id {
		return name
	}
	for _, a := range g.Attempts() {
		for _, m := range a.Members {
			if m.Node == id && m.NodeName != "" {
				return m.NodeName
			}
		}
	}
	return id
}

// formerLaneState returns the state to show for a lane that a gang has left, or "" if another gang is using it.
func formerLaneState(l *lanes.Lane) gang.LaneState {
	switch {
	case l == nil:
		return gang.LaneClosed
	case l.State() == gang.LaneBusy:
		return ""
	}
	return l.State()
}

// storeWaitDetail returns why a placed gang is waiting for the blob store, or "".
func (v *Reader) storeWaitDetail(g *gangs.Gang) string {
	if g.State() == gang.Finishing && g.Publication().Cause != "" {
		return "waiting to publish the result in the blob store: " + g.Publication().Cause
	}
	if why, failing := v.src.Checkpoints.ResumeWaitReason(g); failing {
		return why
	}
	if l := g.WaitingForStore(); l != nil && v.src.Gangs.ActiveOfRun(g.Run()) != nil {
		return l.DescribeStoreWait(v.src.Nodes.Name)
	}
	return ""
}

// Explain returns a gang with its expected start and end, or nil if it is unknown.
func (v *Reader) Explain(id gang.ID) *ganginfo.Explanation {
	g := v.src.Gangs.Get(id)
	if g == nil {
		return nil
	}
	explainer := v.src.Engine.Explainer(v.Now())
	out := &ganginfo.Explanation{Status: v.Describe(g, true, explainer)}
	if g.InEngine() {
		out.Ahead, out.Waiting = explainer.Ahead(g.ID(), ganginfo.MaxAhead)
		for i, ahead := range out.Ahead { // show the same wait codes as those gangs' own statuses
			id := gang.ID(ahead.ID)
			if _, needsNodes := v.src.Pools.Current().Waits[id]; needsNodes {
				out.Ahead[i].Code = v.Describe(v.src.Gangs.Get(id), false, explainer).Code
			}
		}
	}
	if g.State() == gang.Queued {
		out.ModelLocation = v.locateModel(g.Spec())
	}
	out.Starts, out.Ends = v.expectedTimes(g, out.Wait)
	if g.State().Placed() {
		_, ends, protected := v.src.Engine.ExpectedTimes(g.ID(), v.Now())
		if !ends.IsZero() {
			out.Ends = gang.Millis(ends)
		}
		if !protected.IsZero() {
			out.Protected = gang.Millis(protected)
		}
	}
	return out
}
