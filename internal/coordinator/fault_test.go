package coordinator

import (
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/gang"
)

// A failover can drop finished gangs while it iterates over all gangs. It must not skip any.
func TestFailover_SkipsNoGangWhileDroppingOthers(t *testing.T) {
	w := readyWorld(t, 101, 2, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	k := keepers[0]
	k.hung = true
	other, _ := w.startGang(2, simSpec(8, 8))
	w.send(msg.CancelRequest{ID: id, Reply: 900}) // it stays in Stopping, because its keeper hangs
	// Corrupt the lane's record.
	key := gang.LaneKey(k.node.id, k.lane)
	w.kv[key] = []byte("{")
	var records []recovery.KV
	for key, value := range w.kv {
		records = append(records, recovery.KV{Key: key, Value: value})
	}
	found, err := recovery.Reconcile(records, w.now)
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(found.Gangs, func(a, b *gang.Record) int { return int(a.Seq) - int(b.Seq) })
	cfg := *w.core.cfg
	cfg.MaxFinished = 0
	cfg.Applied = nil
	core := NewCore(cfg)
	core.Step(w.now, found.Restored)
	if g := core.gangs.Get(other); g == nil || g.Lanes() == nil {
		t.Errorf("the other gang was skipped: %+v", g)
	}
}

// A Nomad client returns under a new ID, because its data_dir was wiped, while its keepers keep running.
func TestNodeWithNewID_KeepsItsLanes(t *testing.T) {
	for _, oldIs := range []string{"ready", "down", "removed"} {
		t.Run(oldIs, func(t *testing.T) {
			w := readyWorld(t, 102, 1, 1)
			id, keepers := w.startGang(1, simSpec(8, 8))
			k := keepers[0]
			old := w.nodeView(0, 1)
			fresh := old
			fresh.ID = "node-again"
			switch oldIs {
			case "down":
				old.Ready = false
				old.Down = true
				w.send(msg.NodeChanged{Node: old})
			case "removed":
				w.send(msg.NodeRemoved{ID: old.ID})
			}
			w.send(msg.NodeChanged{Node: fresh})
			if w.state(id) != gang.Running {
				t.Fatalf("the gang is %s", w.state(id))
			}
			next := w.submit(simSpec(8, 8))
			if w.state(next) != gang.Queued {
				t.Errorf("GPUs %v are in use by gang %s in lane %s, but gang %s is %s on %+v; want it queued", k.uuids, id, k.lane, next, w.state(next), w.core.gangs.Get(next).Members())
			}
		})
	}
}

// A keeper can report that Nomad stopped it before Nomad reports the preemption.
func TestNomadPreemption_ReportedByKeeperFirst(t *testing.T) {
	w := readyWorld(t, 103, 2, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	k := keepers[0]
	w.send(msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeTaskStopped, Message: "killing"})
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Preempted: true, Message: "preempted by allocation 1234"}})
	w.send(msg.KeeperClosed{Keeper: k.id(), Reason: "killing", ByNomad: true})
	delete(w.keepers, k.lane)
	rec := w.core.gangs.Get(id).Record()
	if !slices.Contains(rec.Avoid, k.node.id) || rec.BackoffUntil == 0 || !strings.Contains(rec.Why, "1234") {
		t.Errorf("the gang avoids %v, backs off until %d, why %q", rec.Avoid, rec.BackoffUntil, rec.Why)
	}
}

func TestNomadPreemption_BeforeAdmissionSpendsNoRetry(t *testing.T) {
	w := readyWorld(t, 104, 2, 2)
	spec := simSpec(8, 8)
	spec.InfraRetries = 0
	id := w.submit(spec)
	m := w.core.gangs.Get(id).Members()[0]
	j := msg.LaneJob{Job: "x", Lane: m.Lane, Allocation: "alloc", Preempted: true, Message: "preempted by allocation 1234"}
	w.send(msg.LaneJobChanged{Job: j})
	j.Ended = true
	w.send(msg.LaneJobChanged{Job: j})
	rec := w.core.gangs.Get(id).Record()
	if rec.Failures != 0 || rec.State == gang.Failed {
		t.Errorf("%s, failures %d: %s", rec.State, rec.Failures, rec.Why)
	}
}

func TestNomadPreemption_BackoffReasonNamesNoFailure(t *testing.T) {
	w := readyWorld(t, 105, 2, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	k := keepers[0]
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Preempted: true, Message: "preempted by allocation 1234"}})
	w.until(2, "queued", func() bool { return w.state(id) == gang.Queued })
	s := w.statusOf(w.core.gangs.Get(id), false)
	if strings.Contains(s.Reason, "failure 0") {
		t.Errorf("%s", s.Reason)
	}
}

// With no retries left, a peer's report must not hide the error of the rank that caused the failure.
func TestRunnerError_IsKeptWhenAPeerReportsFirstWithoutRetries(t *testing.T) {
	w := readyWorld(t, 106, 4, 2)
	spec := simSpec(16, 8)
	spec.InfraRetries = 0
	id := w.submit(spec)
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	members := w.core.gangs.Get(id).Members()
	peer := w.keepers[members[0].Lane]
	culprit := w.keepers[members[1].Lane]
	w.send(msg.KeeperError{Keeper: peer.id(), Run: peer.run, Rank: 2, Class: msg.ClassPeerLost, Retryable: true, Message: "rank 9 is gone"})
	w.send(msg.KeeperError{Keeper: culprit.id(), Run: culprit.run, Rank: 9, Class: "bad_prompt", Message: "no such clip"})
	w.until(2, "end", func() bool { return w.state(id).Terminal() })
	if rec := w.core.gangs.Get(id).Record(); !strings.Contains(rec.Why, "bad_prompt") {
		t.Errorf("the gang is %s: %s", rec.State, rec.Why)
	}
}

// Nomad reports an allocation as ended while its keeper is still running, as when a restarted plugin cannot recover the task.
func TestEndedAllocation_StopsItsLiveKeeper(t *testing.T) {
	w := readyWorld(t, 107, 1, 1)
	_, keepers := w.startGang(1, simSpec(8, 8))
	k := keepers[0]
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Ended: true, Failed: true, Message: "failed to recover"}})
	node := w.core.engine.Cluster().Node(k.node.id)
	if w.keepers[k.lane] == k {
		t.Errorf("the keeper was not stopped, and GPUs %v of its node are free", node.Free().Indexes())
	}
}

// A gang that is older than all retained finished gangs must not be dropped the moment it ends, or no client would
// see its outcome.
func TestRetention_KeepsALongGangAfterItEnds(t *testing.T) {
	w := newWorld(t, 108, 2, 2)
	w.maxFinished = 2
	w.restart(2)
	w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
	long, keepers := w.startGang(2, simSpec(8, 8))
	hung := keepers[0]
	hung.hung = true // keeps it running
	for range 2 {
		id := w.submit(simSpec(8, 8))
		w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	}
	hung.hung = false
	w.until(2, "the end of the long gang", func() bool { return w.ended[long] != "" || w.core.gangs.Get(long) == nil })
	if w.ended[long] != gang.Succeeded || w.core.gangs.Get(long) == nil {
		t.Errorf("the long gang's stored outcome = %q, deleted = %t, published = %v; want it succeeded and retained", w.ended[long], w.core.gangs.Get(long) == nil, w.manifest[long].Artifact != nil)
	}
}
