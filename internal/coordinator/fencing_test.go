package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// lostWriterOnNFS cuts off all nodes of a gang, beside as many free ones.
func lostWriterOnNFS(t *testing.T, nodes int) (*world, gang.ID, []*simKeeper) {
	w := autonomousWorld(t, 2*nodes)
	w.writesVolume, w.onNFS = true, true
	id, keepers := w.running(2, simSpec(8*nodes, 8))
	w.disconnect(keepers...)
	w.await(id, gang.Queued)
	w.wantUnfenced(id, "the loss")
	return w, id, keepers
}

func (w *world) wantUnfenced(id gang.ID, after string) {
	w.t.Helper()
	w.runFor(time.Minute)
	if s := w.core.View().Gang(id); s.Attempt != 1 || !mentions(s.Reason, "gangd release") || !w.reportsCondition("has flushed") {
		w.t.Fatalf("after %s, it is %s in attempt %d: %s", after, s.State, s.Attempt, s.Reason)
	}
}

func (w *world) wantRestart(id gang.ID, want string) {
	w.t.Helper()
	w.until(2, "the next attempt", func() bool { return w.state(id) == gang.Running && w.core.gangs.Get(id).Attempt() == 2 })
	if warning := w.core.View().Gang(id).OutputWarning; warning != want || w.reportsCondition("has flushed") {
		w.t.Errorf("the warning is %q, or doctor still reports the hold", warning)
	}
}

func TestFencing_WaitsForEveryLostNode(t *testing.T) {
	w, id, keepers := lostWriterOnNFS(t, 2)
	w.restart(2)
	for _, k := range keepers {
		w.wantUnfenced(id, "a failover, or another node's confirmation")
		w.heal(k)
		w.tell(msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{k.lane}})
		w.tell(msg.DriverUp{UUIDs: k.node.uuids})
		w.wantUnfenced(id, "the end of the lane, without a flush")
		w.tell(msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{}})
	}
	w.wantRestart(id, discardedWritesWarning)
}

func TestFencing_OnlyAForcedReleaseOverridesIt(t *testing.T) {
	w, id, keepers := lostWriterOnNFS(t, 1)
	w.tell(msg.NodeRemoved{ID: keepers[0].node.id})
	w.wantUnfenced(id, "Nomad's garbage collection")
	w.tell(msg.HoldRequest{ID: id})
	w.wantUnfenced(id, "an ordinary release")
	w.tell(msg.HoldRequest{ID: id, Force: true, By: gang.ByOperator})
	w.wantRestart(id, lateWritesWarning)
}

func (w *world) wantHeldFor(earlier gang.ID, ids ...gang.ID) {
	w.t.Helper()
	w.runFor(time.Minute)
	for _, id := range ids {
		if s := w.core.View().Gang(id); s.Attempt != 0 || !mentions(s.Reason, "release -force "+string(earlier)) || !w.reportsCondition("its files are held") {
			w.t.Fatalf("%s is %s in attempt %d: %s", id, s.State, s.Attempt, s.Reason)
		}
	}
}

func TestFencing_ACancelledGangHoldsItsSuccessors(t *testing.T) {
	for _, when := range []string{"lost", "silent", "unflushed"} {
		for _, forced := range []bool{false, true} {
			t.Run(fmt.Sprint(when, forced), func(t *testing.T) {
				w := autonomousWorld(t, 6)
				w.writesVolume, w.onNFS = true, true
				id, keepers := w.running(2, simSpec(8, 8))
				k := keepers[0]
				successors := w.submitAll(stageSpec("next", "", gang.Dependency{Gang: string(id), AnyOutcome: true}))
				if k.hung = when == "unflushed"; !k.hung {
					w.disconnect(k)
				}
				if when == "lost" {
					w.await(id, gang.Queued)
				}
				w.tell(w.cancelRequest(id))
				successors = append(successors, w.submitAll(simSpec(8, 8))...)
				if when == "unflushed" {
					w.endKeeper(k, msg.KeeperClosed{Keeper: k.id(), Unflushed: true})
				}
				w.await(id, gang.Cancelled)
				w.wantHeldFor(id, successors...)
				w.restart(2)
				w.wantHeldFor(id, successors...)
				if !w.core.gangs.Needed(w.core.gangs.Get(id)) {
					t.Error("the gang could be archived")
				}

				if forced {
					w.tell(msg.HoldRequest{ID: id, Force: true, By: gang.ByOperator})
				} else {
					w.tell(msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{}})
				}
				for _, next := range successors {
					w.until(2, "a successor starts", func() bool { return w.core.gangs.Get(next).Attempt() == 1 })
				}
				if warning := w.core.View().Gang(id).OutputWarning; mentions(warning, "can overwrite") != forced || w.core.queue.AwaitingFence() != nil {
					t.Errorf("the warning is %q, or it is still tracked", warning)
				}
			})
		}
	}
}

func TestFencing_AnOrdinaryCancelHoldsOnlyLaterGangs(t *testing.T) {
	w := autonomousWorld(t, 1)
	w.writesVolume, w.onNFS = true, true
	id, keepers := w.running(2, simSpec(8, 8))
	earlier := w.submitAll(simSpec(8, 8))[0]
	w.runFor(time.Second)
	w.tell(w.cancelRequest(id))
	later := w.submitAll(simSpec(8, 8))[0]
	held := func(id gang.ID) bool { return w.core.View().Gang(id).Code == gang.CodeHeld }
	if held(earlier) || !held(later) {
		t.Errorf("held during the stop: the earlier gang %t, the later gang %t", held(earlier), held(later))
	}
	if w.tell(msg.KeeperClosed{Keeper: keepers[0].id()}); held(earlier) || held(later) {
		t.Error("a gang is held after the flush")
	}
	if s := w.core.View().Gang(id); s.State != gang.Cancelled || s.OutputWarning != "" {
		t.Errorf("it is %s, with the warning %q", s.State, s.OutputWarning)
	}
}

func TestFencing_CancellingAFailureKeepsItsCheckpoints(t *testing.T) {
	w := autonomousWorld(t, 2)
	w.writesVolume, w.onNFS = true, true
	id, keepers := w.running(2, simSpec(16, 8))
	w.disconnect(keepers[1])
	w.tell(msg.KeeperError{Keeper: keepers[0].id(), Run: keepers[0].run, Class: "internal"})
	w.tell(w.cancelRequest(id))
	if stop := w.core.gangs.Get(id).PendingStop(); stop.Action != gang.StopCancel {
		t.Errorf("the cancel is not one that retains checkpoints: %+v", stop)
	}
	w.await(id, gang.Cancelled)
}

func TestFencing_AReloadFreesSuccessors(t *testing.T) {
	w, id, _ := lostWriterOnNFS(t, 1)
	w.tell(w.cancelRequest(id))
	next := w.submitAll(simSpec(8, 8))[0]
	w.wantHeldFor(id, next)
	cfg := w.core.cfg
	reload := msg.Reconfigure{Rules: cfg.Rules, MaxQueue: cfg.MaxQueue, MaxOpening: cfg.MaxOpening, ReadyTimeout: cfg.ReadyTimeout}
	reload.Rules.Tiers = slices.Clone(w.core.engine.Rules().Tiers)
	for i := range reload.Rules.Tiers {
		reload.Rules.Tiers[i].RestartUnfenced = true
	}
	w.tell(reload)
	w.await(next, gang.Running)
	if warning := w.core.View().Gang(next).OutputWarning; !mentions(warning, "can overwrite") {
		t.Errorf("the warning is %q", warning)
	}
}

func TestFencing_ATierCanOptOut(t *testing.T) {
	w := autonomousWorld(t, 2)
	w.writesVolume, w.onNFS = true, true
	w.setTiers(func(tier *scheduler.Tier) { tier.RestartUnfenced = true })
	id, keepers := w.running(2, simSpec(8, 8))
	w.disconnect(keepers...)
	w.wantRestart(id, lateWritesWarning)
}

func TestFencing_AKeeperReportsWhetherItHasFlushed(t *testing.T) {
	for _, unflushed := range []bool{false, true} {
		w := autonomousWorld(t, 2)
		w.writesVolume, w.onNFS = true, true
		id, keepers := w.running(2, simSpec(8, 8))
		k := keepers[0]
		w.tell(msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeLeaseExpired, Closing: true})
		w.tell(msg.KeeperClosed{Keeper: k.id(), Unflushed: unflushed})
		if unflushed {
			w.wantUnfenced(id, "the lane's end")
			w.tell(msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{}})
		}
		w.wantRestart(id, map[bool]string{true: discardedWritesWarning}[unflushed])
	}
}

func TestFencing_ATerminatedSpotMachineNeedsNoRelease(t *testing.T) {
	for event, survives := range map[string]bool{"Preempt": false, "Freeze": true} {
		w := autonomousWorld(t, 2)
		w.writesVolume, w.onNFS = true, true
		id, keepers := w.running(2, simSpec(8, 8))
		up := msg.DriverUp{UUIDs: keepers[0].node.uuids, Spot: true}
		up.Notice = &msg.SpotNotice{Left: 10 * time.Minute, Reason: "Azure has scheduled the event " + event + " for the VM"}
		keepers[0].cut = true
		w.tell(up)
		w.disconnect(keepers...)
		w.await(id, gang.Queued)
		w.wantUnfenced(id, "the notice")
		if w.runFor(11 * time.Minute); survives {
			w.wantUnfenced(id, "the freeze")
		} else if attempt := w.core.gangs.Get(id).Attempt(); attempt != 2 {
			t.Errorf("after the termination, it is in attempt %d", attempt)
		}
	}
}

func TestFencing_ASpotMachineCanOutliveItsNotice(t *testing.T) {
	w, id, keepers := lostWriterOnNFS(t, 1)
	k := keepers[0]
	w.heal(k)
	for range 10 {
		w.tell(msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{k.lane}, Spot: true, Notice: &msg.SpotNotice{Reason: "overdue"}})
		w.runFor(20 * time.Second)
	}
	if attempt := w.core.gangs.Get(id).Attempt(); attempt != 1 {
		t.Errorf("attempt %d began while the machine still reported", attempt)
	}
	w.wantRestart(id, discardedWritesWarning)
}

func TestFencing_AFailureWaitsToo(t *testing.T) {
	for _, c := range []struct{ fatal, forced, cancelled bool }{{}, {forced: true}, {fatal: true}, {fatal: true, forced: true}, {fatal: true, cancelled: true}} {
		w := autonomousWorld(t, 4)
		w.writesVolume, w.onNFS = true, true
		spec := simSpec(16, 8)
		spec.InfraRetries = 0
		id, keepers := w.running(2, spec)
		w.disconnect(keepers[1])
		w.tell(msg.KeeperError{Keeper: keepers[0].id(), Run: keepers[0].run, Class: "internal", Retryable: !c.fatal})
		w.runFor(10 * time.Minute)
		w.wantUnfenced(id, "the loss")
		w.restart(2)
		w.wantUnfenced(id, "a failover")
		w.running(2, simSpec(24, 8)) // needs the other member's GPUs
		waitedUntil, outcome := gang.Millis(w.now), gang.Failed
		if c.cancelled {
			w.tell(w.cancelRequest(id))
			outcome = gang.Cancelled
			w.wantHeldFor(id, w.submitAll(simSpec(8, 8))...)
		} else if c.forced {
			w.tell(msg.HoldRequest{ID: id, Force: true, By: gang.ByOperator})
		} else {
			w.tell(msg.DriverUp{UUIDs: keepers[1].node.uuids, LiveLanes: []gang.LaneID{}})
		}
		w.await(id, outcome)
		if s := w.core.View().Gang(id); s.Attempt != 1 || (s.OutputWarning != discardedWritesWarning) != (c.forced || c.cancelled) || s.Times.Ended < waitedUntil {
			t.Errorf("%+v: attempt %d, warning %q, times %+v", c, s.Attempt, s.OutputWarning, s.Times)
		}
	}
}

func TestFencing_CoversTheHostsOwnMounts(t *testing.T) {
	w := autonomousWorld(t, 16) // over 30% of silent nodes would suggest an outage
	w.onNFS = true
	id, keepers := w.running(2, simSpec(32, 8))
	w.disconnect(keepers...)
	w.await(id, gang.Queued)
	w.restart(2)
	for _, k := range keepers {
		w.wantUnfenced(id, "the loss")
		w.tell(msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{}})
	}
	w.wantRestart(id, discardedWritesWarning)
}

func TestFencing_AQuickRebootWarns(t *testing.T) {
	w := autonomousWorld(t, 2)
	w.writesVolume, w.onNFS = true, true
	id, keepers := w.running(2, simSpec(8, 8))
	w.disconnect(keepers...)
	w.tell(msg.DriverUp{UUIDs: keepers[0].node.uuids, LiveLanes: []gang.LaneID{}})
	if warning := w.core.View().Gang(id).OutputWarning; warning != discardedWritesWarning {
		t.Errorf("the warning is %q", warning)
	}
}
