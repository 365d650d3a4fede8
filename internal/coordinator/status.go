package coordinator

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// gangsAnswer is an answer that shows gangs as they are once the engine has decided.
type gangsAnswer struct {
	reply int
	gangs []*entry
	err   error
}

func (c *Core) answer() {
	if len(c.answers) == 0 {
		return
	}
	reasons := c.engine.Explainer(c.now)
	for _, a := range c.answers {
		out := Answer{Reply: a.reply, Err: a.err}
		for _, g := range a.gangs {
			out.Statuses = append(out.Statuses, c.View().describe(g, true, reasons))
		}
		c.act(out)
	}
	c.answers = nil
}

// status is a gang as its user sees it; full with its specification and its
// attempts.
func (v View) status(g *entry, full bool) gang.Status {
	return v.describe(g, full, v.core.engine.Explainer(v.core.now))
}

func (v View) describe(g *entry, full bool, reasons *scheduler.Explainer) gang.Status {
	return v.describeInto(g, full, reasons, new(gang.WaitReason))
}

// describeInto stores any wait reason in wait, so that a list allocates all of them at once.
func (v View) describeInto(g *entry, full bool, reasons *scheduler.Explainer, wait *gang.WaitReason) gang.Status {
	s := gang.Status{Record: g.rec}
	if full {
		s.Spec = g.spec.WithoutSecrets()
	} else {
		s.Attempts = nil
	}
	for _, id := range g.rec.Avoid {
		s.AvoidNames = append(s.AvoidNames, v.nodeName(g, id))
	}
	switch {
	case g.paced():
		s.Reason = "waiting for Nomad to place other lanes (limits.lanes_opening)"
	case g.rec.State == gang.Queued && !v.core.deciding():
		s.SetWait(&gang.WaitReason{Code: gang.CodeNotReconciled, Detail: "the new leader is still reconciling cluster state"})
	case g.rec.Blocked:
		v.core.gangs.describeBlocked(g, &s)
	case g.rec.State == gang.Queued && !g.inEngine && v.core.gangs.templateProblem(g.rec.Template) != "":
		s.SetWait(&gang.WaitReason{Code: gang.CodeTemplateUnavailable, Detail: v.core.gangs.templateProblem(g.rec.Template)})
	case g.rec.State == gang.Queued && !g.inEngine && v.core.strays.runs(g.rec.ID):
		s.SetWait(&gang.WaitReason{Code: gang.CodeBackoff, Detail: "an attempt that Consul has no record of is still running; `gangd doctor -fix` stops it"})
	case g.rec.State == gang.Queued && !g.inEngine:
		detail := fmt.Sprintf("backing off until %s: %s", g.notBefore.UTC().Format(time.TimeOnly), g.rec.Why)
		*wait = gang.WaitReason{Code: gang.CodeBackoff, Detail: detail}
		v.expectStart(g, 0, wait)
		s.SetWait(wait)
	case g.rec.State == gang.Queued:
		if reason, position, waits := reasons.Reason(g.rec.ID); waits {
			*wait = reason
			v.core.caches.Explain(g.rec.ID, wait)
			v.core.pools.explain(g, wait)
			v.core.explainRules(g, wait)
			v.explainHold(g, wait)
			v.expectStart(g, position, wait)
			s.SetWait(wait)
			s.Position = position
		}
	}
	if g.rec.State.Placed() {
		p := g.progress
		s.Progress = &p
		if detail := v.storeWaitDetail(g); detail != "" {
			s.SetWait(&gang.WaitReason{Code: gang.CodeBlobStore, Detail: detail})
		}
		if detail := v.core.suspectDetail(g); detail != "" {
			s.SetWait(&gang.WaitReason{Code: gang.CodeNodeSuspect, Detail: detail})
		}
	}
	for i, m := range g.rec.Members {
		ms := gang.MemberStatus{Member: i, Node: m.Node, NodeName: v.nodeName(g, m.Node), GPUs: m.GPUs, Lane: m.Lane}
		if l := v.core.lanes.get(m.Lane); l != nil && l.laneRun() == g.run() {
			ms.LaneState, ms.Job, ms.Allocation, ms.UUIDs = l.rec.State, l.rec.Job, l.allocation(), l.rec.UUIDs
			ms.Ports = l.addresses(g)
		} else if g.rec.State == gang.Running { // it was done early
			ms.LaneState, ms.Allocation = gang.LaneIdle, g.lanes[i].allocation()
		} else {
			ms.LaneState, ms.Allocation = stateOfLeft(l), g.rec.EndedAttempt().Allocation(i)
		}
		s.Lanes = append(s.Lanes, ms)
	}
	v.describeGPUs(g, &s)
	return s
}

// explainHold says why the engine was told to hold a gang, unless its tenant asked for that.
func (v View) explainHold(g *entry, wait *gang.WaitReason) {
	switch {
	case g.rec.OperatorHold:
		*wait = gang.WaitReason{Code: gang.CodeHeld, Detail: "held by an operator"}
	case !g.rec.Held && g.isCheck():
		*wait = v.core.checks.waitReason(g)
	case !g.rec.Held && v.core.budgets.blocks(g):
		*wait = gang.WaitReason{Code: gang.CodeBudget, Detail: v.core.budgets.verdict(g.spec).why}
	}
}

// nodeName falls back on the gang's attempts for a node that has left the cluster.
func (v View) nodeName(g *entry, id string) string {
	if name := v.core.nodes.Name(id); name != id {
		return name
	}
	for _, a := range g.rec.Attempts {
		for _, m := range a.Members {
			if m.Node == id && m.NodeName != "" {
				return m.NodeName
			}
		}
	}
	return id
}

// stateOfLeft is where a lane stands that a gang has left: it may outlive the gang.
// Of one that another gang has, nothing is said.
func stateOfLeft(l *lane) gang.LaneState {
	switch {
	case l == nil:
		return gang.LaneClosed
	case l.rec.State == gang.LaneBusy:
		return ""
	}
	return l.rec.State
}
