package coordinator

import (
	"errors"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/policy"
)

// failOverWithLateNode runs a background gang on one of two nodes, and then starts a new term that the idle node has
// not yet reached.
func failOverWithLateNode(t *testing.T) (w *world, background gang.ID, late *simNode) {
	w = readyWorld(t, 1, 2, 2)
	w.runSteps = 1_000_000
	spec := simSpec(8, 8)
	spec.Tier = "background"
	background = w.submit(spec)
	w.until(2, "running", func() bool { return w.state(background) == gang.Running })
	unprotected := w.now.Add(time.Minute)
	w.until(2, "a minute has passed", func() bool { return w.now.After(unprotected) })
	late = w.nodes[0]
	if w.core.gangs.Get(background).Members()[0].Node == late.id {
		late = w.nodes[1]
	}
	w.startTerm(2)
	delete(w.inbox, "device "+late.id)
	delete(w.inbox, "driver "+late.id)
	w.until(2, "Nomad has listed the nodes", w.core.nodes.Listed)
	return w, background, late
}

func TestFailover_AcceptsGangsBeforeTheNodesReport(t *testing.T) {
	w, _, late := failOverWithLateNode(t)
	id := w.submit(simSpec(8, 8))
	if w.core.step.Deciding() || w.state(id) != gang.Queued {
		t.Fatalf("deciding is %t, and the gang is %s", w.core.step.Deciding(), w.state(id))
	}
	w.send(msg.SubmitRequest{Specs: []gang.Spec{simSpec(64, 8)}, Templates: map[string]msg.Template{"ddim": {Version: w.version}}, Reply: 99})
	if err := w.answers[99].Err; !errors.Is(err, gang.ErrNotNow) {
		t.Errorf("a gang that fits no known nodes was answered with %v, want a retry", err)
	}
	w.reportHost(late)
	w.until(2, "the gang runs", func() bool { return w.state(id) == gang.Running })
}

func TestFailover_PreemptsNothingWhileIdleNodesAreLate(t *testing.T) {
	w, background, late := failOverWithLateNode(t)
	arrival := w.now.Add(lanes.FailoverGrace - 2*time.Second)
	w.until(2, "the leader schedules", w.core.step.Deciding)
	id := w.submit(simSpec(8, 8))
	w.until(2, "the node arrives", func() bool { return w.now.After(arrival) })
	w.reportHost(late)
	w.until(2, "the gang runs", func() bool { return w.state(id) == gang.Running })
	if g := w.core.gangs.Get(background); g.State() != gang.Running || g.Attempt() != 1 {
		t.Errorf("the background gang is %s in attempt %d", g.State(), g.Attempt())
	}
}

func TestFailover_PreemptsIfALateNodeNeverArrives(t *testing.T) {
	w, background, _ := failOverWithLateNode(t)
	limit := w.now.Add(lanes.FailoverGrace + time.Second)
	w.submit(simSpec(8, 8))
	w.until(2, "the preemption", func() bool { return w.state(background) != gang.Running })
	if w.now.After(limit) {
		t.Errorf("the preemption began %s too late", w.now.Sub(limit))
	}
}

// failOverWithoutNodes starts a term to which no node has reported yet.
func (w *world) failOverWithoutNodes() {
	w.startTerm(2)
	for _, n := range w.nodes {
		delete(w.inbox, "driver "+n.id)
		delete(w.inbox, "device "+n.id)
	}
	w.until(2, "Nomad has listed the nodes", w.core.nodes.Listed)
}

func TestFailover_PlansNothingBeforeTheNodesReport(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	w.failOverWithoutNodes()
	_, err := w.core.View().DryRun(msg.SubmitRequest{Specs: []gang.Spec{simSpec(8, 8)}, Templates: map[string]msg.Template{"ddim": {Version: w.version}}})
	if !errors.Is(err, gang.ErrNotNow) {
		t.Errorf("got %v, want a retry", err)
	}
}

func TestFailover_AcceptsNothingOverBudget(t *testing.T) {
	w := policyWorld(t, policy.Rules{Defaults: policy.Tenant{Budget: policy.Budget{Period: policy.Day, Limit: policy.Amount{GPUHours: 0.02}}}})
	w.startGang(2, simSpec(24, 8))
	w.until(2, "the budget is used up", func() bool { return w.core.View().OverBudget("default") != "" && w.core.lanes.Count() == 0 })
	w.failOverWithoutNodes()
	if answer := w.trySubmit(simSpec(8, 8)); answer.Err == nil {
		t.Error("the gang was accepted")
	}
}

func TestFailover_LateNodesDoNotChangeAJobsShape(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	w.failOverWithoutNodes()
	for i := range w.nodes {
		v := w.nodeView(i, 2)
		v.Properties = &feasibility.Node{ID: v.ID, Datacenter: "a", Devices: []feasibility.Device{{Name: "nvidia/gpu/H100", Count: 8}}}
		w.send(msg.NodeChanged{Node: v})
	}
	spec := simSpec(2, 1)
	spec.Overrides = &gang.Overrides{Jobspec: &gang.Jobspec{ShareNodes: true}}
	submit := func(reply int) msg.Answer {
		template := msg.Template{Version: w.version, Requirements: new(feasibility.Requirements)}
		w.send(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: template}, Reply: reply})
		return w.answers[reply]
	}
	w.send(msg.DriverUp{UUIDs: w.nodes[0].uuids})
	if err := submit(1).Err; !errors.Is(err, gang.ErrNotNow) {
		t.Errorf("with one of two nodes: got %v, want a retry", err)
	}
	w.send(msg.DriverUp{UUIDs: w.nodes[1].uuids})
	answer := submit(2)
	w.must(answer.Err)
	if shared := w.core.gangs.Get(answer.Statuses[0].ID).Spec().MembersPerNode; shared != 0 {
		t.Errorf("with both nodes, %d members share one", shared)
	}

	withoutGPUs := w.nodeView(0, 2)
	withoutGPUs.ID = "cpu"
	withoutGPUs.Name = "cpu"
	withoutGPUs.Devices = nil
	w.send(msg.NodeChanged{Node: withoutGPUs})
	spec.GPUs = 4
	if err := submit(3).Err; err != nil {
		t.Errorf("a job that must share nodes waits for one without GPUs: %v", err)
	}
}
