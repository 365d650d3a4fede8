package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// reportSpot makes a node's driver plugin report it as a spot node, with a reclaim notice if there is one.
func (w *world) reportSpot(n *simNode, notice *msg.SpotNotice) {
	w.send(msg.DriverUp{UUIDs: n.uuids, Spot: true, Notice: notice})
}

// A gang saves a checkpoint and leaves a spot node before it is reclaimed. Nothing new starts there, and idle lanes are closed.
func TestSpotNotice_GangLeavesInTime(t *testing.T) {
	w := readyWorld(t, 60, 3, 3)
	w.runSteps = 60
	w.laneIdle = time.Hour
	w.startTerm(3)
	w.until(3, "the leader schedules", func() bool { return w.core.step.Deciding() })
	for _, n := range w.nodes {
		w.reportSpot(n, nil)
	}
	id := w.submit(checkpointedSpec("production", 16, 8))
	w.until(3, "running", func() bool { return w.state(id) == gang.Running })
	w.awaitStep(id, 1)
	left := w.nodes[1]
	goneAt := w.now.Add(30 * time.Second)
	w.reportSpot(left, &msg.SpotNotice{Left: 30 * time.Second, Reason: "the price rose"})
	if w.state(id) != gang.Running || !w.core.checkpoints.InGrace(w.core.gangs.Get(id)) {
		t.Fatalf("the gang is %s, want it running and saving a last checkpoint", w.state(id))
	}
	w.until(3, "the second attempt runs", func() bool { return w.core.gangs.Get(id).Attempt() == 2 && w.state(id) == gang.Running })
	if !w.now.Before(goneAt) {
		t.Errorf("the gang left the spot node %s too late", w.now.Sub(goneAt))
	}
	rec := w.core.gangs.Get(id).Record()
	if a := rec.Attempts[0]; a.Cause != string(scheduler.Spot) || a.Mode != string(scheduler.Graceful) || a.SavedStep == 0 || rec.Failures != 0 {
		t.Errorf("after %d failures, attempt 1 is recorded as %+v", rec.Failures, a)
	}
	w.until(3, "the lane on the spot node is closed", func() bool {
		for _, k := range w.keepers {
			if k.node == left {
				return false
			}
		}
		return true
	})
	for _, m := range rec.Members {
		if m.Node == left.id {
			t.Errorf("the members are %+v, want none on the reclaimed node %s", rec.Members, left.id)
		}
	}
	w.until(3, "success", func() bool { return w.state(id) == gang.Succeeded })
}

// A spot node can be reclaimed before its gangs have saved anything. That spends none of their retries.
func TestSpotReclaim_SpendsNoRetry(t *testing.T) {
	w := readyWorld(t, 61, 2, 2)
	w.runSteps = 60
	id := w.submit(simSpec(8, 8)) // it has no checkpoints, and started before the node was known to be a spot node
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	k := w.keepers[w.core.gangs.Get(id).Members()[0].Lane]
	w.reportSpot(k.node, &msg.SpotNotice{Left: time.Second, Reason: "the price rose"})
	if w.state(id) != gang.Running {
		t.Fatalf("the gang is %s, want it running until the node is gone", w.state(id))
	}
	w.disconnectNode(k.node)
	w.send(msg.HostSilent{UUIDs: k.node.uuids})
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	rec := w.core.gangs.Get(id).Record()
	if a := rec.Attempts[0]; a.Cause != string(scheduler.Spot) || rec.Failures != 0 || len(rec.Avoid) != 0 {
		t.Errorf("after %d failures, avoiding %v, attempt 1 is recorded as %+v", rec.Failures, rec.Avoid, a)
	}
}

// A gang without checkpoints is not placed on a spot node.
func TestSpotNodes_TakeOnlyCheckpointedGangs(t *testing.T) {
	w := readyWorld(t, 62, 2, 2)
	w.reportSpot(w.nodes[0], nil)
	other := w.submit(simSpec(8, 8))
	for _, spec := range []gang.Spec{simSpec(8, 8), checkpointedSpec("production", 8, 8)} {
		id := w.submit(spec)
		if starts := w.state(id) == gang.Launching; starts != (spec.Checkpoint != nil) {
			t.Errorf("a gang that can save its state (%t) is %s", spec.Checkpoint != nil, w.state(id))
		}
	}
	if m := w.core.gangs.Get(other).Members(); m[0].Node != w.nodes[1].id {
		t.Errorf("a gang that cannot save its state runs on %+v", m)
	}
}
