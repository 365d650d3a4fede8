package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

// readyWorld is like newWorld, but returns once the leader has started to schedule.
func readyWorld(t testing.TB, seed uint64, nodes, nodesPerLeaf int) *world {
	w := newWorld(t, seed, nodes, nodesPerLeaf)
	w.until(nodesPerLeaf, "the leader schedules", func() bool { return w.core.step.Deciding() })
	return w
}

func TestGang_RunsAndPublishesResult(t *testing.T) {
	w := readyWorld(t, 1, 4, 2)
	id := w.submit(simSpec(16, 8))
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	rec := w.core.gangs.Get(id).Record()
	if rec.Attempt != 1 || rec.Artifact == nil || w.manifest[id].Artifact.Key != rec.Artifact.Key {
		t.Errorf("record %+v, manifest %+v", rec, w.manifest[id])
	}
	w.until(2, "nothing left", func() bool { return len(w.jobs) == 0 && w.core.lanes.Count() == 0 })
	for key := range w.kv {
		if strings.HasPrefix(key, "lanes/") {
			t.Errorf("%s is left in the store", key)
		}
	}
}

func TestStartBarrier_WaitsForAllMembers(t *testing.T) {
	w := readyWorld(t, 2, 2, 2)
	id := w.submit(simSpec(16, 8))
	w.until(2, "running", func() bool {
		busy := 0
		idle := 0
		for _, k := range w.keepers {
			if k.state == msg.KeeperBusy {
				busy++
			} else if k.state == msg.KeeperIdle {
				idle++
			}
		}
		if busy > 0 && busy+idle < 2 {
			t.Fatalf("a member of %s runs while another is not ready", id)
		}
		return w.state(id) == gang.Running
	})
}

func TestTwoWideGangs_RunOneAfterTheOther(t *testing.T) {
	w := readyWorld(t, 3, 2, 2)
	first, second := w.submit(simSpec(16, 8)), w.submit(simSpec(16, 8))
	w.until(2, "both done", func() bool {
		if w.state(second).Placed() && w.state(first) != gang.Succeeded && w.state(first) != gang.Finishing {
			t.Fatalf("the second gang is %s while the first is %s", w.state(second), w.state(first))
		}
		return w.state(first) == gang.Succeeded && w.state(second) == gang.Succeeded
	})
}

func TestLostRank_StopsGangAndRequeuesItOnce(t *testing.T) {
	w := readyWorld(t, 4, 4, 2)
	id := w.submit(simSpec(16, 8))
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	k := w.keepers[w.core.gangs.Get(id).Members()[1].Lane]
	w.send(msg.KeeperRankExit{Keeper: k.id(), Run: k.run, Rank: 11, Message: "signal: killed"})
	w.post(string(k.lane), msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeRankLost})
	w.endKeeper(k, msg.KeeperClosed{Keeper: k.id(), Reason: "rank lost"})
	w.until(2, "second attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 && w.state(id) == gang.Running })
	if why := w.core.gangs.Get(id).Why(); !mentions(why, "rank 11", w.core.nodes.Name(k.node.id), "signal: killed") {
		t.Errorf("during attempt 2, why = %q, want the lost rank and its node", why)
	}
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	rec := w.core.gangs.Get(id).Record()
	if rec.Attempt != 2 || rec.Failures != 1 || rec.Why != "" {
		t.Errorf("attempt %d, failures %d, why %q", rec.Attempt, rec.Failures, rec.Why)
	}
	if slices.ContainsFunc(rec.Members, func(m gang.Member) bool { return m.Node == k.node.id }) {
		t.Errorf("the second attempt is on %s again, though others were free: %v", k.node.id, rec.Members)
	}
}

func TestFatalRunnerError_FailsTheGang(t *testing.T) {
	w := readyWorld(t, 5, 2, 2)
	id := w.submit(simSpec(16, 8))
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	k := w.keepers[w.core.gangs.Get(id).Members()[0].Lane]
	w.post(string(k.lane), msg.KeeperError{Keeper: k.id(), Run: k.run, Rank: 3, Class: "bad_prompt", Message: "no such clip"})
	w.until(2, "end", func() bool { return w.state(id).Terminal() })
	if rec := w.core.gangs.Get(id).Record(); rec.State != gang.Failed || !strings.Contains(rec.Why, "rank 3: bad_prompt: no such clip") || rec.Attempt != 1 {
		t.Errorf("record %+v", rec)
	}
}

// A peer often reports a lost rank before that rank's own exit is reported.
func TestLostRank_IsBlamedWhenAPeerReportsFirst(t *testing.T) {
	w := readyWorld(t, 14, 4, 2)
	id := w.submit(simSpec(16, 8))
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	members := w.core.gangs.Get(id).Members()
	peer := w.keepers[members[0].Lane]
	culprit := w.keepers[members[1].Lane]
	w.send(msg.KeeperError{Keeper: peer.id(), Run: peer.run, Rank: 2, Class: msg.ClassPeerLost, Retryable: true, Message: "rank 9 is gone"})
	w.send(msg.KeeperRankExit{Keeper: culprit.id(), Run: culprit.run, Rank: 9, Message: "killed by signal 9"})
	rec := w.core.gangs.Get(id).Record()
	if rec.State != gang.Recovering || rec.Failures != 1 || !slices.Equal(rec.Avoid, []string{members[1].Node}) {
		t.Errorf("the gang is %s, failures %d, avoids %v; the culprit is on %s", rec.State, rec.Failures, rec.Avoid, members[1].Node)
	}
	if !strings.Contains(rec.Why, "rank 9 on ") || !strings.Contains(rec.Why, "killed by signal 9") {
		t.Errorf("why = %q", rec.Why)
	}
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
}

func TestFatalRunnerError_FailsTheGangWhenAPeerReportsFirst(t *testing.T) {
	w := readyWorld(t, 17, 4, 2)
	id := w.submit(simSpec(16, 8))
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	members := w.core.gangs.Get(id).Members()
	peer := w.keepers[members[0].Lane]
	culprit := w.keepers[members[1].Lane]
	w.send(msg.KeeperError{Keeper: peer.id(), Run: peer.run, Rank: 2, Class: msg.ClassPeerLost, Retryable: true, Message: "rank 9 is gone"})
	w.send(msg.KeeperError{Keeper: culprit.id(), Run: culprit.run, Rank: 9, Class: "bad_prompt", Message: "no such clip"})
	w.until(2, "end", func() bool { return w.state(id).Terminal() })
	if rec := w.core.gangs.Get(id).Record(); rec.State != gang.Failed || rec.Attempt != 1 || rec.Failures != 0 || rec.Why != "rank 9: bad_prompt: no such clip" {
		t.Errorf("the gang is %s in attempt %d, with %d infrastructure failures: %s", rec.State, rec.Attempt, rec.Failures, rec.Why)
	} else if a := rec.Attempts[0]; a.Why != rec.Why || a.Members[0].Member != 1 {
		t.Errorf("the attempt is recorded as %+v", a)
	}
}

func TestCancel_EndsPlacedAndQueuedGangs(t *testing.T) {
	for _, at := range []gang.State{gang.Launching, gang.Running} {
		t.Run(string(at), func(t *testing.T) {
			w := readyWorld(t, 6, 2, 2)
			id, next := w.submit(simSpec(16, 8)), w.submit(simSpec(16, 8))
			w.until(2, string(at), func() bool { return w.state(id) == at })
			w.send(msg.CancelRequest{ID: id, Reply: 900})
			w.send(msg.CancelRequest{ID: next, Reply: 901})
			if w.state(next) != gang.Cancelled {
				t.Errorf("the queued gang is %s, want cancelled", w.state(next))
			}
			w.until(2, "cancelled", func() bool { return w.state(id) == gang.Cancelled })
			for _, k := range w.keepers {
				if k.run.Gang == id {
					t.Errorf("the gang is reported as cancelled while lane %s still runs it", k.lane)
				}
			}
			after := w.submit(simSpec(16, 8))
			w.until(2, "the next gang's success", func() bool { return w.state(after) == gang.Succeeded })
		})
	}
}

func TestJobStop_RequeuesGangWithReason(t *testing.T) {
	for name, stop := range map[string]func(*world, *simKeeper){
		"the dispatched job is stopped": func(w *world, k *simKeeper) {
			delete(w.jobs, k.job)
			w.stopTask(k, "job stopped by operator")
		},
		"the parent job is stopped while the keeper keeps running": func(*world, *simKeeper) {},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 7, 4, 2)
			id := w.submit(simSpec(16, 8))
			w.until(2, "running", func() bool { return w.state(id) == gang.Running })
			k := w.keepers[w.core.gangs.Get(id).Members()[0].Lane]
			w.post("nomad", msg.LaneJobRemoved{Lane: k.lane})
			stop(w, k)
			w.until(2, "second attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 && w.state(id) == gang.Running })
			rec := w.core.gangs.Get(id).Record()
			if !strings.Contains(rec.Why, "was stopped through Nomad") || rec.Failures != 0 || rec.Members[0].Lane == k.lane {
				t.Errorf("why %q, failures %d, lane %s after %s", rec.Why, rec.Failures, rec.Members[0].Lane, k.lane)
			}
			w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
		})
	}
}

func TestReadyTimeout_RetriesOnAnotherNode(t *testing.T) {
	w := readyWorld(t, 8, 4, 2)
	id := w.submit(simSpec(16, 8))
	bad := w.core.gangs.Get(id).Members()[1].Node
	w.nodes[slices.IndexFunc(w.nodes, func(n *simNode) bool { return n.id == bad })].silent = true // Nomad starts nothing there
	w.until(2, "success elsewhere", func() bool { return w.state(id) == gang.Succeeded })
	rec := w.core.gangs.Get(id).Record()
	if rec.Attempt != 2 || !slices.Contains(rec.Avoid, bad) {
		t.Errorf("the gang is in attempt %d and avoids %v, want attempt 2 and to avoid %s", rec.Attempt, rec.Avoid, bad)
	}
}

// An unreachable Nomad client stops no gang, because the keepers keep running.
func TestLostAllocation_KeepsRunningWhileKeeperIsConnected(t *testing.T) {
	w := readyWorld(t, 15, 2, 2)
	id := w.submit(simSpec(16, 8))
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	k := w.keepers[w.core.gangs.Get(id).Members()[1].Lane]
	n := w.nodeView(1, 2)
	n.Ready = false
	n.Down = true
	w.send(msg.NodeChanged{Node: n})
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Ended: true, Failed: true, Lost: true}})
	if w.state(id) != gang.Running {
		t.Fatalf("the gang is %s: %s", w.state(id), w.core.gangs.Get(id).Why())
	}
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	if n := w.core.gangs.Get(id).Attempt(); n != 1 {
		t.Errorf("the gang is in attempt %d, want 1", n)
	}
}

// Nomad cannot place another allocation on the same GPUs until it has seen the previous one end.
func TestGPUs_AreFreedOnlyOnceAllocationEnds(t *testing.T) {
	w := readyWorld(t, 16, 1, 1)
	id := w.submit(simSpec(8, 8))
	w.until(1, "running", func() bool { return w.state(id) == gang.Running })
	k := w.keepers[w.core.gangs.Get(id).Members()[0].Lane]
	next := w.submit(simSpec(8, 8))
	w.send(msg.CancelRequest{ID: id, Reply: 900})
	w.inbox = map[string][]msg.Input{}
	w.send(msg.KeeperClosed{Keeper: k.id(), Reason: "cancelled"})
	if w.state(id) != gang.Cancelled || w.state(next) != gang.Queued {
		t.Errorf("the first gang is %s and the next is %s, want cancelled and queued", w.state(id), w.state(next))
	}
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Ended: true, Stopped: true}})
	if w.state(next) != gang.Launching {
		t.Errorf("after the allocation ended, the next gang is %s, want launching", w.state(next))
	}
}

// Placement can be blocked briefly while the previous allocation ends.
func TestBlockedLane_ContinuesOncePlaced(t *testing.T) {
	w := readyWorld(t, 20, 1, 1)
	id := w.submit(simSpec(8, 8))
	lane := w.core.gangs.Get(id).Members()[0].Lane
	w.send(msg.LaneBlocked{Lane: lane, Reason: "no devices match"})
	w.send(msg.KeeperAdmit{Keeper: msg.Keeper{Lane: lane, Allocation: "alloc"}, Address: "10.0.0.1"})
	w.now = w.now.Add(2 * blockedLaneTimeout)
	w.core.Step(w.now, msg.Tick{})
	if w.state(id) != gang.Launching {
		t.Errorf("the gang is %s: %s", w.state(id), w.core.gangs.Get(id).Why())
	}
}

// gangd and a Nomad client are down at the same time. The keepers still get time to reconnect.
func TestFailover_WhileNomadClientIsDown(t *testing.T) {
	w := readyWorld(t, 22, 2, 2)
	id := w.submit(simSpec(16, 8))
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	k := w.keepers[w.core.gangs.Get(id).Members()[1].Lane]
	w.restart(2)
	n := w.nodeView(slices.Index(w.nodes, k.node), 2)
	n.Ready = false
	n.Down = true
	w.core.Step(w.now, msg.NodeChanged{Node: n})
	w.core.Step(w.now, msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Ended: true, Lost: true}})
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	if rec := w.core.gangs.Get(id).Record(); rec.Attempt != 1 {
		t.Errorf("the gang is in attempt %d, want 1", rec.Attempt)
	}
}

// The member with the result has finished and closed when gangd crashes, while the other is still running.
func TestFailover_KeepsFinishedMembers(t *testing.T) {
	w := readyWorld(t, 23, 2, 2)
	id := w.submit(simSpec(16, 8))
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	first := w.keepers[w.core.gangs.Get(id).Members()[0].Lane]
	second := w.keepers[w.core.gangs.Get(id).Members()[1].Lane]
	video := &gang.Artifact{Key: "artifacts/x", SHA256: "x"}
	w.send(msg.KeeperResult{Keeper: first.id(), Run: first.run, Artifact: video})
	w.send(msg.KeeperEnded{Keeper: first.id(), Run: first.run, Outcome: msg.OutcomeSucceeded})
	delete(w.keepers, first.lane)
	w.jobs[first.job].ended = true
	w.send(msg.KeeperClosed{Keeper: first.id(), Reason: "a rank left after its run"})
	w.restart(2)
	w.until(2, "the second member's keeper reconnects", func() bool { l := w.core.lanes.Get(second.lane); return l != nil && l.Connected() })
	w.send(msg.KeeperEnded{Keeper: second.id(), Run: second.run, Outcome: msg.OutcomeSucceeded})
	second.state = msg.KeeperIdle
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	if a := w.manifest[id].Artifact; a == nil || a.SHA256 != "x" {
		t.Errorf("the published result is %+v", a)
	}
}

// The lanes of many gangs need several transactions, and gangd can crash between two of them.
func TestFailover_BetweenLaneTransactions(t *testing.T) {
	for _, c := range []struct {
		state gang.State
		ends  gang.State
	}{{gang.Launching, gang.Succeeded}, {gang.Stopping, gang.Cancelled}} {
		t.Run(string(c.state), func(t *testing.T) {
			w := readyWorld(t, 24, 2, 2)
			id := w.submit(simSpec(16, 8))
			lost := w.core.gangs.Get(id).Members()[1]
			if c.state == gang.Stopping {
				w.until(2, "running", func() bool { return w.state(id) == gang.Running })
				busy := w.kv[gang.LaneKey(lost.Node, lost.Lane)]
				w.core.Step(w.now, msg.CancelRequest{ID: id, Reply: 900})
				w.kv[gang.RecordKey(id)] = gang.Encode(new(w.core.gangs.Get(id).Record()))
				w.kv[gang.LaneKey(lost.Node, lost.Lane)] = busy
			} else {
				delete(w.kv, gang.LaneKey(lost.Node, lost.Lane))
			}
			w.restart(2)
			w.until(2, string(c.ends), func() bool { return w.state(id) == c.ends })
			if rec := w.core.gangs.Get(id).Record(); rec.Failures != 0 || len(rec.Avoid) != 0 {
				t.Errorf("failures %d, avoids %v", rec.Failures, rec.Avoid)
			}
			w.until(2, "nothing left", func() bool { return len(w.jobs) == 0 && w.core.lanes.Count() == 0 && len(w.keepers) == 0 })
		})
	}
}

func TestMaxRun_EndsAGangWhoseFirstMemberIsDone(t *testing.T) {
	w := readyWorld(t, 25, 2, 2)
	spec := simSpec(16, 8)
	spec.MaxRun = time.Minute
	id := w.submit(spec)
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	first := w.keepers[w.core.gangs.Get(id).Members()[0].Lane]
	w.send(msg.KeeperEnded{Keeper: first.id(), Run: first.run, Outcome: msg.OutcomeSucceeded})
	w.endKeeper(first, msg.KeeperClosed{Keeper: first.id(), Reason: "a rank left after its run"})
	w.inbox = map[string][]msg.Input{}
	w.send(msg.KeeperClosed{Keeper: first.id(), Reason: "a rank left after its run"})
	w.send(msg.LaneJobChanged{Job: w.jobs[first.job].view(first.job)})
	w.send(msg.LanePurged{Lane: first.lane})
	w.now = w.now.Add(2 * time.Minute)
	w.core.Step(w.now, msg.Tick{})
	if w.state(id) != gang.Stopping {
		t.Errorf("the gang is %s after two minutes with a max_run of one minute, want stopping", w.state(id))
	}
}

func TestAdmission_RefusesSecondAllocationOfALane(t *testing.T) {
	w := readyWorld(t, 12, 2, 2)
	id := w.submit(simSpec(8, 8))
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	lane := w.core.gangs.Get(id).Members()[0].Lane
	out := w.core.Step(w.now, msg.KeeperAdmit{Keeper: msg.Keeper{Lane: lane, Allocation: "another"}, State: msg.KeeperNew})
	if len(out.Actions) != 1 || len(out.Batches) != 0 {
		t.Fatalf("effects %+v", out)
	}
	if _, refused := out.Actions[0].(msg.RefuseLane); !refused {
		t.Errorf("the action is %T", out.Actions[0])
	}
	w.send(msg.KeeperClosed{Keeper: msg.Keeper{Lane: lane, Allocation: "another"}, Reason: "refused"})
	if w.state(id) != gang.Running {
		t.Errorf("after the refused keeper closed, the gang is %s, want running", w.state(id))
	}
}

// A member that has finished has no run to cancel, but its lane must still close.
func TestCancel_ClosesLaneOfFinishedMember(t *testing.T) {
	w := readyWorld(t, 17, 2, 2)
	id := w.submit(simSpec(16, 8))
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	k := w.keepers[w.core.gangs.Get(id).Members()[1].Lane]
	k.state = msg.KeeperIdle
	w.send(msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeSucceeded})
	w.send(msg.CancelRequest{ID: id, Reply: 900})
	w.until(2, "the end", func() bool { return w.state(id) == gang.Cancelled && len(w.keepers) == 0 })
}

func TestFailover_BeforeNomadCallsKeepsTheAttempt(t *testing.T) {
	w := readyWorld(t, 13, 2, 2)
	id := w.submit(simSpec(16, 8))
	w.restart(2) // the pending Nomad calls are lost
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	if n := w.core.gangs.Get(id).Attempt(); n != 1 {
		t.Errorf("the gang is in attempt %d, want 1", n)
	}
}

func TestRetries_AreBounded(t *testing.T) {
	w := readyWorld(t, 9, 2, 2)
	spec := simSpec(16, 8)
	spec.InfraRetries = 1
	id := w.submit(spec)
	for range 2 {
		w.until(2, "running", func() bool { return w.state(id) == gang.Running })
		k := w.keepers[w.core.gangs.Get(id).Members()[0].Lane]
		w.post(string(k.lane), msg.KeeperRankExit{Keeper: k.id(), Run: k.run, Message: "exit code 1"})
		w.until(2, "stopped", func() bool { return w.state(id) != gang.Running })
	}
	w.until(2, "failed", func() bool { return w.state(id) == gang.Failed })
	if why := w.core.gangs.Get(id).Why(); !strings.Contains(why, "infra_retries = 1") {
		t.Errorf("why = %q", why)
	}
}

func TestMaxRun_EndsAGangAsFailed(t *testing.T) {
	w := readyWorld(t, 10, 2, 2)
	spec := simSpec(8, 8)
	spec.MaxRun = time.Minute
	id := w.submit(spec)
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	w.now = w.now.Add(time.Minute)
	w.send(msg.Tick{})
	w.until(2, "failed", func() bool { return w.state(id) == gang.Failed })
}

func TestSilentNode_GangMovesAndGPUsAreWithheld(t *testing.T) {
	w := readyWorld(t, 11, 4, 2)
	id := w.submit(simSpec(16, 8))
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	n := w.keepers[w.core.gangs.Get(id).Members()[1].Lane].node
	w.disconnectNode(n)
	w.send(msg.HostSilent{UUIDs: n.uuids})
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	if rec := w.core.gangs.Get(id).Record(); rec.Attempt != 2 || slices.ContainsFunc(rec.Members, func(m gang.Member) bool { return m.Node == n.id }) {
		t.Errorf("attempt %d on %v", rec.Attempt, rec.Members)
	}
	if free := w.core.engine.Cluster().Node(n.id).Free(); free != 0 {
		t.Errorf("GPUs %v of the silent node are free", free.Indexes())
	}
	w.reconnectNode(n)
	w.until(2, "the lost lane's end", func() bool { return w.core.lanes.Count() == 0 })
}

// disconnectNode takes a node off the network. Its keepers keep running, but cannot report.
func (w *world) disconnectNode(n *simNode) {
	n.silent = true
	for _, k := range w.keepersInOrder() {
		if k.node == n {
			k.disconnected = true
			w.inbox[string(k.lane)] = []msg.Input{msg.KeeperGone{Keeper: k.id()}} // its stream eventually breaks
		}
	}
}

func (w *world) reconnectNode(n *simNode) {
	n.silent = false
	w.post("host "+n.id, msg.HostHeard{UUIDs: n.uuids})
	w.reportHost(n)
	for _, k := range w.keepersInOrder() {
		if k.node == n && k.disconnected {
			k.disconnected = false
			w.reconnect(k)
		}
	}
}

// The lanes of a wide gang, or gangs with large params, do not fit in one transaction.
func TestChanges_ArePackedIntoTransactions(t *testing.T) {
	var changes []gang.Change
	for i := range 3 * gang.MaxBatch {
		changes = append(changes, gang.Change{Key: fmt.Sprint("lanes/", i), Value: make([]byte, 1+i%7*1000)})
	}
	changes = append(changes, gang.Change{Key: "specs/x", Value: make([]byte, gang.MaxBatchBytes)})
	var flat gang.Batch
	for _, b := range writeset.Pack(changes) {
		size := 0
		for _, c := range b {
			size += len(c.Value)
		}
		if len(b) > gang.MaxBatch || size > gang.MaxBatchBytes {
			t.Errorf("a batch has %d changes of %d bytes", len(b), size)
		}
		flat = append(flat, b...)
	}
	if len(flat) != len(changes) || flat[len(flat)-1].Key != "specs/x" {
		t.Errorf("%d changes became %d", len(changes), len(flat))
	}
}
