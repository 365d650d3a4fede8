package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// nfsWorld returns a world whose hosts have a network mount, and whose tiers have the given lost_writer_wait.
func nfsWorld(t *testing.T, nodes int, wait time.Duration) *world {
	w := endlessWorld(t, nodes)
	w.onNFS = true
	w.setLostWriterWait(wait)
	return w
}

// setLostWriterWait configures the current leader and later ones.
func (w *world) setLostWriterWait(wait time.Duration) {
	w.editRules = func(rules *scheduler.Config) {
		rules.Tiers = slices.Clone(rules.Tiers)
		for i := range rules.Tiers {
			rules.Tiers[i].LostWriterWait = wait
		}
	}
	w.setRules(w.editRules)
}

// loseWriter starts a gang on the given number of nodes, and disconnects them. It returns once the gang is queued and
// waits for those nodes.
func (w *world) loseWriter(nodes int) (gang.ID, []*simKeeper) {
	w.t.Helper()
	id, keepers := w.startGang(2, simSpec(8*nodes, 8))
	w.disconnect(keepers...)
	w.await(id, gang.Queued)
	w.wantWriterWait(id, "the loss")
	return id, keepers
}

func (w *world) wantWriterWait(id gang.ID, after string) {
	w.t.Helper()
	w.runFor(time.Minute)
	s := w.core.View().Gang(id)
	if s.Attempt != 1 || s.Code != client.WaitHeld || !w.reportsCondition("lost_writer_wait") {
		w.t.Fatalf("after %s, the gang is %s in attempt %d: %s", after, s.State, s.Attempt, s.Reason)
	}
}

func (w *world) wantRestart(id gang.ID) {
	w.t.Helper()
	w.until(2, "the next attempt", func() bool { return w.state(id) == gang.Running && w.core.gangs.Get(id).Attempt() == 2 })
	if warning := w.core.View().Gang(id).OutputWarning; warning != "" {
		w.t.Errorf("the gang has the warning %q", warning)
	}
	if w.reportsCondition("lost_writer_wait") {
		w.t.Error("doctor still reports the wait")
	}
}

// wantOthersToStart checks that new gangs of the same tenant and of another are placed at once.
func (w *world) wantOthersToStart() {
	w.t.Helper()
	for _, tenant := range []string{simSpec(8, 8).Tenant, "other"} {
		spec := simSpec(8, 8)
		spec.Tenant = tenant
		id := w.submitAll(spec)[0]
		if s := w.core.View().Gang(id); !s.State.Placed() {
			w.t.Fatalf("a gang of tenant %s is %s although nodes are free: %s", tenant, s.State, s.Reason)
		}
	}
}

// rebootReport returns the report of a keeper's node after a reboot, which lists no live lanes.
func rebootReport(k *simKeeper) msg.DriverUp {
	return msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{}}
}

func TestLostNode_ItsGangRestartsWhateverItMounts(t *testing.T) {
	for _, writesVolume := range []bool{false, true} {
		w := nfsWorld(t, 2, 0)
		w.writesVolume = writesVolume
		id, keepers := w.startGang(2, simSpec(8, 8))
		w.disconnect(keepers...)
		w.wantRestart(id)
	}
}

func TestCancel_HoldsNoOtherGang(t *testing.T) {
	faults := map[string]func(*world, *simKeeper){
		"nothing is broken":    func(*world, *simKeeper) {},
		"its node is dead":     func(w *world, k *simKeeper) { w.disconnect(k) },
		"its process is stuck": func(_ *world, k *simKeeper) { k.hung = true },
	}
	for name, inject := range faults {
		for _, wait := range []time.Duration{0, gang.UnlimitedWait} {
			t.Run(name, func(t *testing.T) {
				w := nfsWorld(t, 5, wait)
				w.writesVolume = true
				id, keepers := w.startGang(2, simSpec(8, 8))
				inject(w, keepers[0])
				w.send(w.cancelRequest(id))
				w.wantOthersToStart()
				w.await(id, gang.Cancelled)
				w.wantOthersToStart()
				if warning := w.core.View().Gang(id).OutputWarning; warning != "" {
					t.Errorf("the gang has the warning %q", warning)
				}
			})
		}
	}
}

func TestCancel_LeavesAWarmLaneOnHostsWithNetworkMounts(t *testing.T) {
	for _, wait := range []time.Duration{0, gang.UnlimitedWait} {
		w := nfsWorld(t, 1, wait)
		w.laneIdle = time.Minute
		w.restart(2)
		w.until(2, "the new leader", w.core.View().Deciding)
		w.writesVolume = true
		id, keepers := w.startGang(2, simSpec(8, 8))
		w.send(w.cancelRequest(id))
		w.await(id, gang.Cancelled)
		if _, next := w.startGang(2, simSpec(8, 8)); next[0].lane != keepers[0].lane {
			t.Errorf("lost_writer_wait %s: the next gang opened lane %s instead of reusing %s", wait, next[0].lane, keepers[0].lane)
		}
	}
}

func TestLostWriter_HoldsOnlyItsOwnGang(t *testing.T) {
	w := nfsWorld(t, 4, gang.UnlimitedWait)
	id, _ := w.loseWriter(1)
	w.wantOthersToStart()
	w.wantWriterWait(id, "the start of other gangs")

	w.send(w.cancelRequest(id))
	if state := w.state(id); state != gang.Cancelled || w.reportsCondition("lost_writer_wait") {
		t.Errorf("after its cancellation, the gang is %s, or doctor still reports the wait", state)
	}
}

func TestLostWriter_WaitsUntilEveryNodeHasFlushed(t *testing.T) {
	w := nfsWorld(t, 4, gang.UnlimitedWait)
	id, keepers := w.loseWriter(2)
	w.restart(2)
	for _, k := range keepers {
		w.wantWriterWait(id, "a failover, or another node's confirmation")
		w.endPartition(k)
		w.send(msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{k.lane}})
		w.send(msg.DriverUp{UUIDs: k.node.uuids})
		w.wantWriterWait(id, "the end of the lane, without a flush")
		w.send(rebootReport(k))
	}
	w.wantRestart(id)
}

func TestLostWriter_ARebootWithNewGPUsEndsTheWait(t *testing.T) {
	w := nfsWorld(t, 2, gang.UnlimitedWait)
	id, keepers := w.loseWriter(1)
	w.core.queue.AwaitingWriters()[0].LostWriters()[0].UUIDs = []string{"GPU-of-the-old-board"}
	w.send(rebootReport(keepers[0]))
	w.wantRestart(id)
}

func TestLostWriter_TheTimeLimitSurvivesAFailover(t *testing.T) {
	w := nfsWorld(t, 2, 10*time.Minute)
	id, _ := w.loseWriter(1)
	w.runFor(6 * time.Minute)
	w.restart(2)
	w.wantWriterWait(id, "eight minutes")
	w.runFor(2*time.Minute + 10*time.Second)
	if attempt := w.core.gangs.Get(id).Attempt(); attempt != 2 {
		t.Errorf("after the limit, the gang is in attempt %d, want 2", attempt)
	}
}

func TestLostWriter_AReloadEndsTheWait(t *testing.T) {
	w := nfsWorld(t, 2, gang.UnlimitedWait)
	id, _ := w.loseWriter(1)
	w.setLostWriterWait(0)
	w.wantRestart(id)
}

func TestLostWriter_AForcedReleaseEndsTheWait(t *testing.T) {
	w := nfsWorld(t, 2, gang.UnlimitedWait)
	id, keepers := w.loseWriter(1)
	w.send(msg.NodeRemoved{ID: keepers[0].node.id})
	w.wantWriterWait(id, "Nomad's garbage collection")
	w.send(msg.HoldRequest{ID: id})
	w.wantWriterWait(id, "an ordinary release")
	w.send(msg.HoldRequest{ID: id, Force: true, By: gang.ByTenant})
	w.wantRestart(id)
}

func TestLostWriter_AFailureDoesNotWait(t *testing.T) {
	w := nfsWorld(t, 2, gang.UnlimitedWait)
	spec := simSpec(8, 8)
	spec.InfraRetries = 0
	id, keepers := w.startGang(2, spec)
	w.disconnect(keepers...)
	w.await(id, gang.Failed)
	if w.reportsCondition("lost_writer_wait") {
		t.Error("doctor reports a wait")
	}
}

func TestLostWriter_AHostWithoutNetworkMountsIsNotAwaited(t *testing.T) {
	w := nfsWorld(t, 2, gang.UnlimitedWait)
	w.onNFS = false
	id, keepers := w.startGang(2, simSpec(8, 8))
	w.disconnect(keepers...)
	w.wantRestart(id)
}

func TestHungMount_IsReportedButKeepsItsNodeInService(t *testing.T) {
	w := nfsWorld(t, 3, 0)
	_, keepers := w.startGang(2, simSpec(8, 8))
	for _, n := range w.nodes {
		w.send(msg.DriverUp{UUIDs: n.uuids, HungMounts: []string{"/home"}})
	}
	conditions := w.core.View().Conditions()
	if len(conditions) != 1 || conditions[0].Where != "mount /home" || !mentions(conditions[0].Problem, w.core.nodes.Name(keepers[0].node.id)) {
		t.Errorf("want one condition that names the mount and its nodes, got %+v", conditions)
	}
	if nodes := w.core.View().Gauges().HungMountNodes; nodes != len(w.nodes) {
		t.Errorf("the metric counts %d nodes, want %d", nodes, len(w.nodes))
	}
	w.wantOthersToStart()

	for _, n := range w.nodes {
		w.send(msg.DriverUp{UUIDs: n.uuids})
	}
	if conditions := w.core.View().Conditions(); len(conditions) != 0 {
		t.Errorf("after the file server returned, conditions = %+v, want none", conditions)
	}
}

func TestHungMount_AStartThatItBlocksSpendsNoRetry(t *testing.T) {
	for _, nodeReportsIt := range []bool{true, false} {
		w := nfsWorld(t, 1, 0)
		id, keepers := w.startGang(2, simSpec(8, 8))
		k := keepers[0]
		wantFailures := 1
		if nodeReportsIt {
			w.send(msg.DriverUp{UUIDs: k.node.uuids, HungMounts: []string{"/home"}})
			wantFailures = 0
		}
		w.send(msg.KeeperError{Keeper: k.id(), Run: k.run, Class: gang.ClassMountHung, Retryable: true})
		w.runSteps = 5
		w.wantSuccessInAttempt(id, 2)
		w.wantFailures(id, wantFailures)
	}
}
