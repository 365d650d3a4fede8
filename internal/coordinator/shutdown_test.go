package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func (w *world) reportShutdown(n *simNode) {
	w.send(msg.DriverUp{UUIDs: n.uuids, ShuttingDown: true, ShutdownIn: 5 * time.Minute})
}

func TestShutdown_GangsLeaveImmediatelyWithoutSpendingARetry(t *testing.T) {
	for name, spec := range map[string]gang.Spec{
		"with checkpoints":    checkpointedSpec("production", 16, 8),
		"without checkpoints": simSpec(16, 8),
	} {
		t.Run(name, func(t *testing.T) {
			w := endlessWorld(t, 4)
			spec.InfraRetries = 0
			id, keepers := w.startGang(2, spec)
			w.awaitStep(id, 1)
			g := w.core.gangs.Get(id)
			node := keepers[1].node
			startTime := w.now
			reached := g.Progress().Step
			w.reportShutdown(node)
			w.until(2, "the second attempt runs", func() bool { return g.Attempt() == 2 && g.State() == gang.Running })
			w.until(2, "the lane has closed", func() bool { return w.keepers[keepers[1].lane] == nil })

			w.wantFailures(id, 0)
			if first := g.Attempts()[0]; first.Cause != "shutdown" || first.SavedStep > reached != (spec.Checkpoint != nil) {
				t.Errorf("the shutdown began at step %d, and the first attempt is %+v", reached, first)
			}
			if took := w.now.Sub(startTime); took > time.Minute {
				t.Errorf("the gang held up the shutdown for %v", took)
			}
			for _, m := range g.Members() {
				if m.Node == node.id {
					t.Errorf("the gang returned to %s", node.id)
				}
			}
		})
	}
}

func TestShutdown_AnyEndOfTheAttemptSpendsNoRetry(t *testing.T) {
	for name, end := range map[string]func(w *world, here, peer *simKeeper){
		"the host stops the lane": func(w *world, here, _ *simKeeper) { w.stopTask(here, "Nomad stopped the task") },
		"a peer crashes":          func(w *world, _, peer *simKeeper) { w.failAttempt(peer, "crash") },
		"the host is back without the lane": func(w *world, here, _ *simKeeper) {
			w.send(msg.KeeperGone{Keeper: here.id()})
			delete(w.keepers, here.lane)
			w.send(msg.DriverUp{UUIDs: here.node.uuids, LiveLanes: []gang.LaneID{}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := endlessWorld(t, 4)
			id, keepers := w.startGang(2, checkpointedSpec("production", 16, 8))
			w.awaitStep(id, 1)
			// The save never completes.
			keepers[0].hung = true
			keepers[1].hung = true
			w.reportShutdown(keepers[1].node)
			w.wait(time.Second)
			w.wantRunning(id)
			end(w, keepers[1], keepers[0])
			g := w.core.gangs.Get(id)
			w.until(2, "a second attempt", func() bool { return g.Attempt() == 2 })
			w.wantFailures(id, 0)
			if first := g.Attempts()[0]; !strings.Contains(first.Why, "is shutting down") {
				t.Errorf("the first attempt is %+v", first)
			}
		})
	}
}

func TestShutdown_DuringAnOutageOfTheAgentsSpendsNoRetry(t *testing.T) {
	for failed, retries := range map[bool]int{false: 0, true: 1} {
		w := endlessWorld(t, 2)
		id, keepers := w.startGang(2, simSpec(8, 8))
		k := keepers[0]
		delete(w.keepers, k.lane)
		w.restart(2)
		w.send(msg.LaneJobsListed{Jobs: []msg.LaneJob{{Job: k.job, Lane: k.lane, Allocation: k.alloc, Ended: true, Failed: failed}}})
		w.until(2, "a second attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
		w.wantFailures(id, retries)
	}
}

// A silent host may still be waiting for its gangs, so they are not replaced any sooner.
func TestShutdown_SilenceReplacesNothingEarly(t *testing.T) {
	w := endlessWorld(t, 2)
	id, keepers := w.startGang(2, checkpointedSpec("production", 8, 8))
	w.awaitStep(id, 1)
	w.reportShutdown(keepers[0].node)
	w.disconnect(keepers...)
	w.wait(30 * time.Second)
	w.wantRunning(id)
}

func TestShutdown_TheNodeReturnsByItself(t *testing.T) {
	w := endlessWorld(t, 1)
	w.reportShutdown(w.nodes[0])
	id := w.submit(simSpec(8, 8))
	w.wait(5 * time.Second)
	if n := w.firstNode(); n.State != client.NodeDraining || w.state(id) != gang.Queued {
		t.Fatalf("the node is %s, and the gang %s", n.State, w.state(id))
	}
	w.powerOff(w.nodes[0])
	w.reconnectNode(w.nodes[0])
	w.await(id, gang.Running)
	w.wait(5 * time.Second)
	w.wantRunning(id)
}
