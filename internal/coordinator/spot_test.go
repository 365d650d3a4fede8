package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// isSpot has a node's driver say that it may be taken away, and when, if it is known.
func (w *world) isSpot(n *simNode, notice *msg.SpotNotice) {
	w.tell(msg.DriverUp{UUIDs: n.uuids, Spot: true, Notice: notice})
}

// A gang saves its state and leaves a node before that is taken away; nothing new
// starts there, and what was idle is closed.
func TestAGangLeavesASpotNodeInTime(t *testing.T) {
	w := ready(t, 60, 3, 3)
	w.runSteps = 60
	w.laneIdle = time.Hour
	w.boot(3)
	w.until(3, "deciding", func() bool { return w.core.step.Deciding() })
	for _, n := range w.nodes {
		w.isSpot(n, nil)
	}
	id := w.submit(saver("production", 16, 8))
	w.until(3, "running", func() bool { return w.state(id) == gang.Running })
	w.steps(id, 1)
	left := w.nodes[1]
	goneAt := w.now.Add(30 * time.Second)
	w.isSpot(left, &msg.SpotNotice{Left: 30 * time.Second, Reason: "the price rose"})
	if w.state(id) != gang.Running || !w.core.checkpoints.InGrace(w.core.gangs.Get(id)) {
		t.Fatalf("it is %s, and should save what it did", w.state(id))
	}
	w.until(3, "the second attempt runs", func() bool { return w.core.gangs.Get(id).Attempt() == 2 && w.state(id) == gang.Running })
	if !w.now.Before(goneAt) {
		t.Errorf("it left %s too late", w.now.Sub(goneAt))
	}
	rec := w.core.gangs.Get(id).Record()
	if a := rec.Attempts[0]; a.Cause != string(scheduler.Spot) || a.Mode != string(scheduler.Graceful) || a.SavedStep == 0 || rec.Failures != 0 {
		t.Errorf("after %d failures the first attempt is kept as %+v", rec.Failures, a)
	}
	w.until(3, "its lane there is closed", func() bool {
		for _, k := range w.keepers {
			if k.node == left {
				return false
			}
		}
		return true
	})
	for _, m := range rec.Members {
		if m.Node == left.id {
			t.Errorf("its members are %+v, and %s is taken away", rec.Members, left.id)
		}
	}
	w.until(3, "success", func() bool { return w.state(id) == gang.Succeeded })
}

// A node may be gone before its gangs could save anything. That was to be expected,
// and is no failure of theirs.
func TestWhatASpotNodeTakesWithItIsNoFailure(t *testing.T) {
	w := ready(t, 61, 2, 2)
	w.runSteps = 60
	id := w.submit(simSpec(8, 8)) // it cannot save, and began before the node was known to be one
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	k := w.keepers[w.core.gangs.Get(id).Members()[0].Lane]
	w.isSpot(k.node, &msg.SpotNotice{Left: time.Second, Reason: "the price rose"})
	if w.state(id) != gang.Running {
		t.Fatalf("it is %s, and can run until the node is gone", w.state(id))
	}
	w.cut(k.node)
	w.tell(msg.HostSilent{UUIDs: k.node.uuids})
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	rec := w.core.gangs.Get(id).Record()
	if a := rec.Attempts[0]; a.Cause != string(scheduler.Spot) || rec.Failures != 0 || len(rec.Avoid) != 0 {
		t.Errorf("after %d failures, avoiding %v, the first attempt is kept as %+v", rec.Failures, rec.Avoid, a)
	}
}

// What cannot be saved does not start where it may be taken away.
func TestOnlySaversRunOnSpotNodes(t *testing.T) {
	w := ready(t, 62, 2, 2)
	w.isSpot(w.nodes[0], nil)
	other := w.submit(simSpec(8, 8))
	for _, spec := range []gang.Spec{simSpec(8, 8), saver("production", 8, 8)} {
		id := w.submit(spec)
		if starts := w.state(id) == gang.Launching; starts != (spec.Checkpoint != nil) {
			t.Errorf("a gang that can save its state (%t) is %s", spec.Checkpoint != nil, w.state(id))
		}
	}
	if m := w.core.gangs.Get(other).Members(); m[0].Node != w.nodes[1].id {
		t.Errorf("a gang that cannot save its state runs on %+v", m)
	}
}
