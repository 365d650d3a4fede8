package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// endlessWorld returns a world whose runs never end by themselves.
func endlessWorld(t *testing.T, nodes int) *world {
	w := readyWorld(t, 35, nodes, 2)
	w.runSteps = 1_000_000
	return w
}

// disconnect takes the keepers and their nodes off the network, and lets the leader notice.
func (w *world) disconnect(keepers ...*simKeeper) {
	for _, k := range keepers {
		k.disconnected = true
		k.node.silent = true
		w.send(msg.HostSilent{UUIDs: k.node.uuids})
		w.send(msg.KeeperGone{Keeper: k.id()})
	}
}

// endPartition reconnects a keeper and its node after disconnect.
func (w *world) endPartition(k *simKeeper) {
	k.disconnected = false
	k.node.silent = false
	w.send(msg.HostHeard{UUIDs: k.node.uuids})
	w.send(msg.KeeperAdmit{Keeper: k.id(), State: k.state, Run: k.run, Term: k.term, Protocol: gang.LinkProtocol, WritesVolume: w.writesVolume, LocalHost: !w.onNFS})
}

// wait advances time by d, with ticks but no other inputs.
func (w *world) wait(d time.Duration) {
	for range d / time.Second {
		w.now = w.now.Add(time.Second)
		w.send(msg.Tick{})
	}
}

func (w *world) wantRunning(id gang.ID) {
	w.t.Helper()
	if rec := w.core.gangs.Get(id).Record(); rec.State != gang.Running || rec.Attempt != 1 {
		w.t.Fatalf("the gang is %s in attempt %d: %s", rec.State, rec.Attempt, rec.Why)
	}
}

func TestSilence_LostAfter(t *testing.T) {
	for name, c := range map[string]struct {
		tier        string
		ofTier, own time.Duration
		want        time.Duration
	}{
		"interactive":     {tier: "interactive", want: 15 * time.Second},
		"production":      {tier: "production", want: 2 * time.Minute},
		"background":      {tier: "background", want: 10 * time.Minute},
		"set by the tier": {tier: "production", ofTier: time.Minute, want: time.Minute},
		"set by the gang": {tier: "production", ofTier: time.Minute, own: time.Hour, want: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			w := endlessWorld(t, 2)
			w.setTiers(func(tier *scheduler.Tier) {
				if tier.Name == c.tier {
					tier.LostAfter = c.ofTier
				}
			})
			spec := simSpec(8, 8)
			spec.Tier = c.tier
			spec.LostAfter = c.own
			id, keepers := w.startGang(2, spec)
			w.disconnect(keepers[0])
			w.wait(c.want - time.Second)
			w.wantRunning(id)
			w.wantWaitReason(id, client.WaitNodeSuspect, "restarts in 1s")
			w.wait(time.Second)
			w.wantVerdict(id, failure.NodeLost, gang.PartyNode, 1)
		})
	}
}

func TestSilence_BlipsCostNothing(t *testing.T) {
	w := endlessWorld(t, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	for range 10 {
		w.disconnect(keepers[0])
		w.wait(time.Minute)
		w.endPartition(keepers[0])
	}
	w.wantRunning(id)
}

func TestSilence_IsToleratedWhileTheGangProgresses(t *testing.T) {
	w := endlessWorld(t, 4)
	spec := simSpec(16, 8)
	spec.Timeouts.Step = 30 * time.Second
	id, keepers := w.startGang(2, spec)
	w.disconnect(keepers[1])
	for step := range 600 {
		w.send(msg.KeeperStep{Keeper: keepers[0].id(), Run: keepers[0].run, N: w.runSteps, RankStep: msg.RankStep{Rank: keepers[0].firstRank, I: step + 100}})
		w.wait(time.Second)
	}
	w.wantRunning(id)
	w.wait(time.Minute) // a stalled gang is evidence of the loss, so it restarts before lost_after
	w.wantVerdict(id, failure.NodeLost, gang.PartyNode, 1)
}

func TestSilence_APeerFails(t *testing.T) {
	for _, silentFirst := range []bool{true, false} {
		w := endlessWorld(t, 4)
		id, keepers := w.startGang(2, simSpec(16, 8))
		keepers[1].disconnected = true
		if silentFirst {
			w.disconnect(keepers[1])
		}
		w.send(msg.KeeperError{Keeper: keepers[0].id(), Run: keepers[0].run, Class: msg.ClassPeerLost, Retryable: true})
		w.disconnect(keepers[1])
		w.wait(reconnectGrace)
		w.wantVerdict(id, failure.NodeLost, gang.PartyNode, 1)
		if blamed := w.core.gangs.Get(id).Attempts()[0].Members[0].Node; blamed != keepers[1].node.id {
			t.Errorf("node %s is blamed, want the silent node", blamed)
		}
		if why := w.core.gangs.Get(id).Attempts()[0].Why; !strings.Contains(why, msg.ClassPeerLost) {
			t.Errorf("the reason omits the evidence for a restart before lost_after: %s", why)
		}
	}
}

func TestSilence_WidespreadDelaysTheLoss(t *testing.T) {
	start := func() (*world, []gang.ID, []*simKeeper) {
		w := endlessWorld(t, 10)
		var ids []gang.ID
		for range 4 {
			id, _ := w.startGang(2, simSpec(8, 8))
			ids = append(ids, id)
		}
		keepers := w.keepersInOrder()
		w.disconnect(keepers...)
		w.wait(maxOutageDelay - time.Second)
		return w, ids, keepers
	}
	w, ids, keepers := start()
	for _, k := range keepers {
		w.endPartition(k)
		w.wait(20 * time.Second)
	}
	for _, id := range ids {
		w.wantRunning(id)
	}
	w, ids, _ = start()
	w.wait(2*time.Minute + time.Second)
	w.wantVerdict(ids[0], failure.NodeLost, gang.PartyNode, 1)
}

func TestSilence_ManyDisconnectedKeepersAreWidespread(t *testing.T) {
	w := endlessWorld(t, 10)
	var id gang.ID
	for range 4 {
		id, _ = w.startGang(2, simSpec(8, 8))
	}
	for _, k := range w.keepersInOrder() { // their hosts stay connected
		k.disconnected = true
		w.send(msg.KeeperGone{Keeper: k.id()})
	}
	w.wait(maxOutageDelay - time.Second)
	w.wantRunning(id)
	w.wait(2*time.Minute + 2*time.Second)
	w.wantVerdict(id, failure.NodeLost, gang.PartyNode, 1)
}

func TestSilence_ThreeNodesAreNotWidespread(t *testing.T) {
	w := endlessWorld(t, 4)
	var id gang.ID
	for range 3 {
		id, _ = w.startGang(2, simSpec(8, 8))
	}
	w.disconnect(w.keepersInOrder()...)
	w.wait(2*time.Minute + time.Second)
	w.wantVerdict(id, failure.NodeLost, gang.PartyNode, 1)
}

func TestSilence_GPUsWaitForEvidence(t *testing.T) {
	for name, evidence := range map[string]func(*world, *simKeeper){
		"the keeper returns": (*world).endPartition,
		"the node reboots": func(w *world, k *simKeeper) {
			delete(w.keepers, k.lane)
			w.send(msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{}})
		},
		"Nomad sees the exit": func(w *world, k *simKeeper) { w.endKeeper(k, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			w := endlessWorld(t, 1)
			id, keepers := w.startGang(2, simSpec(8, 8))
			k := keepers[0]
			w.disconnect(k)
			w.wait(2 * time.Minute)
			charged := w.core.gangs.Get(id).Record().GPUMillis
			w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Ended: true, Lost: true}})
			w.send(msg.HostHeard{UUIDs: k.node.uuids})
			w.send(msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{k.lane}})
			w.wait(time.Hour)
			if rec := w.core.gangs.Get(id).Record(); rec.State != gang.Queued || charged == 0 || rec.GPUMillis != charged {
				t.Fatalf("the gang is %s, and was charged %d and then %d", rec.State, charged, rec.GPUMillis)
			}
			k.node.silent = false
			evidence(w, k)
			w.await(id, gang.Running)
		})
	}
}

func TestSilence_ARebootNeedsNoTimeout(t *testing.T) {
	w := endlessWorld(t, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	w.disconnect(keepers[0])
	delete(w.keepers, keepers[0].lane)
	w.send(msg.DriverUp{UUIDs: keepers[0].node.uuids, LiveLanes: []gang.LaneID{}})
	w.wantVerdict(id, failure.NodeLost, gang.PartyNode, 1)
}

func TestSilence_AWritableVolumeIsNeverShared(t *testing.T) {
	w := endlessWorld(t, 4)
	w.writesVolume = true
	id, keepers := w.startGang(2, simSpec(16, 8))
	w.disconnect(keepers[1])
	w.send(msg.KeeperError{Keeper: keepers[0].id(), Run: keepers[0].run, Class: msg.ClassPeerLost, Retryable: true})
	stopped := w.now.Add(2 * time.Minute)
	w.until(2, "the next attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
	if !w.now.After(stopped) {
		t.Errorf("the next attempt began %s before the disconnected member's lease expired", stopped.Sub(w.now))
	}
}

func TestSilence_MaxRunKeepsWorkThatFinishedDuringAnOutage(t *testing.T) {
	w := endlessWorld(t, 2)
	spec := simSpec(8, 8)
	spec.MaxRun = time.Minute
	id, keepers := w.startGang(2, spec)
	w.runSteps = 0
	keepers[0].steps = 0
	w.work(keepers[0])
	w.now = w.now.Add(time.Hour)
	w.restart(2)
	w.wantSuccessInAttempt(id, 1)
}

func TestSilence_BeforeAdmissionRequeuesWithoutARetry(t *testing.T) {
	w := readyWorld(t, 35, 2, 2)
	id := w.submit(simSpec(8, 8))
	w.send(msg.HostSilent{UUIDs: w.core.gangs.Get(id).Lanes()[0].UUIDs()})
	w.wait(reconnectGrace)
	w.wantVerdict(id, failure.NodeExcluded, gang.PartyNode, 0)
}

func TestIdleLane_SurvivesARestartOfTheNomadClient(t *testing.T) {
	w := endlessWorld(t, 1)
	w.laneIdle = time.Hour
	w.runSteps = 1
	w.restart(2)
	w.until(2, "the leader schedules", w.core.step.Deciding)
	w.wantSuccessInAttempt(w.submit(simSpec(8, 8)), 1)
	k := w.keepersInOrder()[0]
	w.send(msg.DriverDown{UUIDs: k.node.uuids})
	w.wait(time.Minute)
	w.disconnect(k)
	w.wait(time.Minute)
	if l := w.core.lanes.Get(k.lane); l.State() != gang.LaneIdle {
		t.Errorf("the lane is %s: %s", l.State(), l.Why())
	}
}

func TestSilence_LongDeadNodesAreNoOutage(t *testing.T) {
	w := endlessWorld(t, 10)
	for range 4 {
		w.startGang(2, simSpec(8, 8))
	}
	for _, k := range w.keepersInOrder() {
		w.disconnect(k)
		k.node.dead = true
	}
	w.wait(time.Hour)
	w.restart(2)
	w.until(2, "the leader schedules", w.core.step.Deciding)
	w.wait(outageCheckInterval)
	if w.core.liveness.InOutage() {
		t.Error("nodes that died before the failover count as an outage, which delays lost_after")
	}
}

func TestSilence_LeavingTheNodePoolIsNoEvidence(t *testing.T) {
	w := endlessWorld(t, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	w.send(msg.NodeRemoved{ID: keepers[0].node.id})
	w.disconnect(keepers[0])
	w.wait(time.Minute)
	w.wantRunning(id)
}

func TestFailover_AWrongNamespaceStopsNothing(t *testing.T) {
	w := endlessWorld(t, 2)
	id, _ := w.startGang(2, simSpec(16, 8))
	clear(w.jobs)
	w.restart(2)
	w.tickFor(time.Minute)
	w.wantRunning(id)
}

func TestFailover_ADrainDuringTheOutageSpendsNoRetry(t *testing.T) {
	w := endlessWorld(t, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	k := keepers[0]
	delete(w.keepers, k.lane)
	w.restart(2)
	w.send(msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{}})
	w.send(msg.LaneJobsListed{Jobs: []msg.LaneJob{{Job: k.job, Lane: k.lane, Allocation: k.alloc, Ended: true, Stopped: true}}})
	w.await(id, gang.Running)
	w.wantFailures(id, 0)
}

func TestSilence_ALostOrphanReleasesItsGang(t *testing.T) {
	w := readyWorld(t, 700, 2, 2)
	id, keepers := w.restoreBeforeAttempt()
	w.wantStillRunning(keepers)
	w.disconnect(keepers[0])
	w.wait(3 * time.Minute)
	w.await(id, gang.Running)
}
