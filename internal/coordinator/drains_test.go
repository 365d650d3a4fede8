package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// A drain that starts while a node has no allocation would not wait for its uploads.
func TestDrainGuard_AllocationStaysUntilAJobHoldsTheNode(t *testing.T) {
	w, id, keepers := programWorld(t, 1, 1)
	k := keepers[0]
	w.failAndLinger(k)
	w.wantAttempt(id, gang.Failed, 1)

	for w.counts["hold "+k.node.id] == 0 {
		if w.jobs[k.job] == nil {
			t.Fatalf("the lane's job was purged before the node was held\n%s", w.traceTail())
		}
		w.runWithReports(time.Second)
	}
	w.runWithReports(holdJobPlacementTime)
	if w.jobs[k.job] != nil {
		t.Error("the lane's job was not purged")
	}
}

func TestDrainGuard_AllocationIsPurgedForAQueuedGang(t *testing.T) {
	w, _, keepers := programWorld(t, 1, 1)
	w.submit(tierSpec("background", 8, 8))
	w.failAndLinger(keepers[0])
	if w.jobs[keepers[0].job] != nil {
		t.Error("the lane's job was not purged immediately")
	}
}

func TestDrainGuard_IdleLaneIsPurgedForAPlacedGang(t *testing.T) {
	w := warmWorld(t, 35, 1, 1)
	first, keepers := w.startGang(1, simSpec(8, 8))
	w.await(first, gang.Succeeded)
	k := keepers[0]
	k.hung = true
	w.core.nodes.ExpectUpload(k.node.id, time.Minute)

	w.await(w.submit(simSpec(4, 4)), gang.Launching)
	delete(w.keepers, k.lane)
	w.send(msg.KeeperClosed{Keeper: k.id()})
	w.flush()
	if w.jobs[k.job] != nil {
		t.Error("the lane's job was not purged immediately")
	}
}

// The victim of a preemption is queued, so no lane's allocation is kept when the preemptor ends. Only a hold job can
// then make a drain wait for the victim's upload.
func TestDrainGuard_JobHoldsANodeWithALocalSaveBesideOpenLanes(t *testing.T) {
	w := newLocalWorld(t)
	draft := w.submit(checkpointedSpec("interactive", 16, 8))
	w.until(2, "the order to stop", func() bool { return w.order.Urgent })
	w.saveAfter(0)
	w.until(2, "the preemptor runs", func() bool { return w.core.gangs.Get(draft).State() == gang.Running })
	for _, k := range w.members {
		w.reportHost(k.node)
	}
	w.runWithReports(time.Second)
	for _, k := range w.members {
		if holds := w.counts["hold "+k.node.id]; holds != 1 {
			t.Errorf("%s was held %d times, want once", k.node.id, holds)
		}
	}
}

// failAndLinger fails a program whose allocation keeps running because its node has uploads.
func (w *world) failAndLinger(k *simKeeper) {
	for _, report := range w.exit(k, 7) {
		w.send(report)
	}
	delete(w.keepers, k.lane)
	w.send(msg.KeeperClosed{Keeper: k.id()})
	w.reportHost(k.node)
	w.flush()
}
