package coordinator

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// A GPU fails during a run. The whole gang stops at once and resumes elsewhere from its newest checkpoint. Its other
// members keep their lanes, and the rest of the node stays in service. A GPU that only needs a reset stops nothing.
func TestFailedGPU_StopsItsGang(t *testing.T) {
	w := newWorld(t, 70, 4, 4)
	w.laneIdle = simLease
	w.startTerm(4)
	w.runSteps = 40
	w.until(4, "the leader schedules", func() bool { return w.core.step.Deciding() })
	id := w.submit(checkpointedSpec("production", 16, 8))
	g := w.core.gangs.Get(id)
	w.until(4, "a checkpoint", func() bool { return len(g.SavedCheckpoints()) > 0 })
	kept, lost := g.Members()[0], g.Members()[1]
	n := w.nodes[w.nodeIndex(lost.Node)]
	gpus := n.gpus()
	gpus[5].Healthy = false
	gpus[5].Reason = "a row of its memory is faulty"
	w.send(msg.Inventory{GPUs: gpus})
	if w.core.checkpoints.InGrace(g) || w.state(id) != gang.Running {
		t.Fatalf("the gang is %s: %s", w.state(id), g.Why())
	}
	gpus = n.gpus()
	gpus[5].Healthy = false
	gpus[5].Failed = true
	gpus[5].Reason = "XID 79"
	w.send(msg.Inventory{GPUs: gpus})
	w.until(4, "the second attempt", func() bool { return g.Attempt() == 2 && w.state(id) == gang.Running })
	if why := g.Attempts()[0].Why; !strings.Contains(why, "GPU 5 of member 1 on "+w.core.nodes.Name(lost.Node)+" failed: XID 79") {
		t.Errorf("why = %q", why)
	}
	if g.ResumeCheckpoint() == nil || g.Failures() != 1 {
		t.Errorf("the gang resumes from %+v, failures %d", g.ResumeCheckpoint(), g.Failures())
	}
	found := false
	for _, m := range g.Members() {
		found = found || m.Lane == kept.Lane
		if m.Node == lost.Node {
			t.Errorf("the gang runs again on %s", m.Node)
		}
	}
	if !found {
		t.Errorf("member 0 did not keep its lane %s: the members are %+v", kept.Lane, g.Members())
	}
	next := w.submit(simSpec(4, 4))
	w.until(4, "both gangs succeed", func() bool { return w.state(id) == gang.Succeeded && w.state(next) == gang.Succeeded })
}

// The previous leader may not have acted on a GPU failure. The next one learns of it when the device plugin resends
// its inventory.
func TestFailedGPU_IsHandledAfterFailover(t *testing.T) {
	w := readyWorld(t, 72, 2, 2)
	w.runSteps = 400
	id := w.submit(checkpointedSpec("production", 8, 8))
	w.until(2, "the start", func() bool { return w.state(id) == gang.Running })
	node := w.core.gangs.Get(id).Members()[0].Node
	w.restart(2)
	delete(w.inbox, "device "+node)
	w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() && w.state(id) == gang.Running })
	gpus := w.nodes[w.nodeIndex(node)].gpus()
	gpus[5].Healthy = false
	gpus[5].Failed = true
	gpus[5].Reason = "XID 79"
	w.send(msg.Inventory{GPUs: gpus})
	w.until(2, "the second attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
}

// Nomad's view of a node's GPUs is trusted only for a while, because Nomad updates it slowly and reports no GPU
// failures. After that, the node needs an inventory from its device plugin.
func TestNode_IsUnknownWithoutInventory(t *testing.T) {
	w := readyWorld(t, 73, 1, 1)
	n := w.nodes[0]
	c := NewCore(Config{Rules: worldRules, MaxQueue: 1, MaxFinished: 1})
	state := func() cluster.NodeState { return c.Cluster().Node(n.id).State }
	for _, in := range []msg.Input{msg.Restored{}, msg.NodesListed{Nodes: []msg.NodeView{w.nodeView(0, 1)}}, msg.DriverUp{UUIDs: n.uuids}} {
		c.Step(w.now, in)
	}
	if state() != client.NodeReady {
		t.Errorf("the node is %s at first, want ready", state())
	}
	c.Step(w.now.Add(nodes.InventoryTimeout+nodes.HostTTL), msg.Tick{})
	if state() != client.NodeUnknown {
		t.Errorf("without an inventory the node is %s, want unknown", state())
	}
	c.Step(w.now.Add(nodes.InventoryTimeout+nodes.HostTTL), msg.Inventory{GPUs: n.gpus()})
	if state() != client.NodeReady {
		t.Errorf("after an inventory the node is %s, want ready", state())
	}
}

// While a gang on a failed GPU waits for its last checkpoint, the engine may stop it or call a stop off. The attempt
// must end as a GPU failure either way.
func TestFailedGPU_OverridesEngineDecisions(t *testing.T) {
	for name, input := range map[string]scheduler.Decision{
		"stop called off": scheduler.CallOff{ID: "", Attempt: 1},
		"stopped":         scheduler.Stop{Attempt: 1, Mode: scheduler.Graceful, Cause: scheduler.Drained},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 71, 4, 4)
			w.runSteps = 40
			id := w.submit(checkpointedSpec("production", 16, 8))
			g := w.core.gangs.Get(id)
			w.until(4, "a step that is being saved", func() bool { return w.core.checkpoints.Uploading(g) })
			lost := g.Members()[1].Node
			gpus := w.nodes[w.nodeIndex(lost)].gpus()
			gpus[5].Healthy = false
			gpus[5].Failed = true
			gpus[5].Reason = "XID 79"
			w.send(msg.Inventory{GPUs: gpus})
			if !w.core.checkpoints.InGrace(g) {
				t.Fatalf("the gang is %s, want it waiting for its checkpoint", w.state(id))
			}
			switch d := input.(type) {
			case scheduler.CallOff:
				d.ID = id
				w.core.execute(d)
			case scheduler.Stop:
				d.ID = id
				w.core.execute(d)
			}
			w.until(4, "the second attempt", func() bool { return g.Attempt() == 2 && w.state(id) == gang.Running })
			if g.Failures() != 1 || !strings.Contains(g.Attempts()[0].Why, "XID 79") {
				t.Errorf("the gang has %d failures and its attempt ended with: %s; want 1 failure for XID 79", g.Failures(), g.Attempts()[0].Why)
			}
		})
	}
}

func (w *world) nodeIndex(id string) int {
	for i, n := range w.nodes {
		if n.id == id {
			return i
		}
	}
	return -1
}
