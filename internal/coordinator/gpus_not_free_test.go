package coordinator

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/gang"
)

// reportForeignUse sends the first node's inventory, in which a process outside gangd uses GPU 5. An empty use ends that.
func (w *world) reportForeignUse(use string, certain bool) {
	gpus := w.nodes[0].gpus()
	gpus[5].ForeignUse = use
	gpus[5].ForeignUseCertain = certain
	w.send(msg.Inventory{GPUs: gpus})
}

func (w *world) firstNode() client.NodeStatus { return w.core.View().Nodes()[0] }

func TestForeignUse_BlocksNewGangsUntilItEnds(t *testing.T) {
	w := readyWorld(t, 1, 1, 1)
	w.reportForeignUse("PID 42", false)
	id := w.submit(simSpec(8, 8))
	if n := w.firstNode(); n.Free != 7 || n.GPUs[5].Reason != "PID 42" || n.GPUs[5].Faults > 0 || w.state(id) != gang.Queued {
		t.Fatalf("the gang is %s and the node is %+v, want a queued gang and 7 free GPUs", w.state(id), n)
	}
	w.reportForeignUse("", false)
	w.await(id, gang.Succeeded)
}

func TestForeignUse_OnALanesGPUMustBeCertain(t *testing.T) {
	w := readyWorld(t, 1, 1, 1)
	w.runSteps = 40
	id := w.submit(simSpec(8, 8))
	w.await(id, gang.Running)
	for _, certain := range []bool{false, true} {
		w.reportForeignUse("PID 42", certain)
		if w.firstNode().GPUs[5].Healthy == certain {
			t.Errorf("certain = %t: %+v", certain, w.firstNode().GPUs[5])
		}
	}
	w.await(id, gang.Succeeded)
	if w.core.gangs.Get(id).Attempt() != 1 {
		t.Error("the running gang was stopped")
	}
}

func TestForeignUse_NomadJobTakesPrecedence(t *testing.T) {
	w := readyWorld(t, 1, 1, 1)
	view := w.nodeView(0, 1)
	view.HeldBy = map[string]string{w.nodes[0].uuids[5]: "web"}
	w.send(msg.NodeChanged{Node: view})
	w.reportForeignUse("PID 42", true)
	if w.firstNode().GPUs[5].Reason != "held by Nomad job web" {
		t.Errorf("got %+v", w.firstNode().GPUs[5])
	}
}

func TestGPUsNotFree_BlamesTheNode(t *testing.T) {
	for name, release := range map[string]func(*world){
		"the device plugin sees nothing": func(w *world) { w.now = w.now.Add(nodes.WithholdPeriod) },
		"the device plugin names the GPU": func(w *world) {
			w.reportForeignUse("PID 42", true)
			if !w.firstNode().GPUs[0].Healthy {
				w.t.Errorf("the lane's other GPUs are still withheld: %+v", w.firstNode())
			}
			w.reportForeignUse("", false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 1, 1, 1)
			g := w.core.gangs.Get(w.submit(simSpec(8, 8)))
			w.until(1, "admission", func() bool { return len(g.Lanes()) > 0 && g.Lanes()[0].Stage() >= lanes.Admitted })
			w.send(msg.KeeperError{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Class: gang.ClassGPUsNotFree, Retryable: true, Message: "process 42"})
			w.await(g.ID(), gang.Queued)
			if n := w.firstNode(); g.Attempts()[0].Failure != string(failure.GPUsNotFree) || n.Free > 0 || !strings.Contains(n.GPUs[0].Reason, "process 42") {
				t.Fatalf("attempts %+v on %+v", g.Attempts(), n)
			}
			release(w)
			w.await(g.ID(), gang.Succeeded)
			if g.Failures() != 0 {
				t.Errorf("the gang spent %d retries", g.Failures())
			}
		})
	}
}
