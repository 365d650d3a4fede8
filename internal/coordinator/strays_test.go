package coordinator

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// wantStillRunning checks that, a minute later, the keepers are still busy and their nodes take no gangs.
func (w *world) wantStillRunning(keepers []*simKeeper) {
	w.t.Helper()
	w.runSteps = 1 << 30
	w.tickFor(time.Minute)
	w.until(2, "Nomad's events", func() bool { return len(w.inbox["nomad"]) == 0 })
	for _, k := range keepers {
		if w.keepers[k.lane] != k || k.state != msg.KeeperBusy || w.jobs[k.job] == nil {
			w.t.Fatalf("lane %s was stopped\n%s", k.lane, w.traceTail())
		}
		if w.core.engine.Cluster().Node(k.node.id).Schedulable {
			w.t.Errorf("the node of lane %s takes gangs", k.lane)
		}
	}
	w.runSteps = 50
}

func checkRestoreWithoutGang(t *testing.T, w *world) {
	snapshot := maps.Clone(w.kv)
	w.runSteps = 1 << 30
	id, keepers := w.startGang(2, simSpec(16, 8))
	w.restoreSnapshot(snapshot)
	w.until(2, "Nomad's list", func() bool { return w.core.strays.Listed() })
	next := w.submit(simSpec(16, 8))
	w.wantStillRunning(keepers)
	if census := w.core.View().Census(); census.Orphans[keepers[0].lane].Gang != id || w.state(next) != gang.Queued {
		t.Errorf("orphans %v, and the next gang is %s", census.Orphans, w.state(next))
	}
	w.wantSuccessInAttempt(next, 1)
}

// restoreBeforeAttempt restores a snapshot in which a running gang of one node is still queued.
func (w *world) restoreBeforeAttempt() (gang.ID, []*simKeeper) {
	first, _ := w.startGang(2, simSpec(16, 8))
	id := w.submit(simSpec(8, 8))
	queued := w.kv[gang.RecordKey(id)]
	w.wantSuccessInAttempt(first, 1)
	w.runSteps = 1 << 30
	w.until(2, "running", func() bool { return w.state(id) == gang.Running && len(w.keepers) == 1 })
	snapshot := maps.Clone(w.kv)
	maps.DeleteFunc(snapshot, func(key string, _ []byte) bool { return strings.HasPrefix(key, "lanes/") })
	snapshot[gang.RecordKey(id)] = queued
	keepers := w.keepersInOrder()
	w.restoreSnapshot(snapshot)
	return id, keepers
}

func checkRestoreWithoutAttempt(t *testing.T, w *world) {
	id, keepers := w.restoreBeforeAttempt()
	w.wantStillRunning(keepers)
	if s := w.core.View().Gang(id); s.Attempt != 0 || !mentions(s.Reason, "doctor -fix") {
		t.Errorf("although a node is free, the gang is %s in attempt %d: %s", s.State, s.Attempt, s.Reason)
	}
	w.wantSuccessInAttempt(id, 1)
}

func TestStrays_CancelStopsOrphan(t *testing.T) {
	w := readyWorld(t, 700, 2, 2)
	id, _ := w.restoreBeforeAttempt()
	w.send(msg.CancelRequest{ID: id})
	w.until(2, "nothing is left", func() bool { return len(w.jobs)+len(w.keepers) == 0 })
}

func TestStrays_StoppedJobFreesNode(t *testing.T) {
	w := readyWorld(t, 700, 2, 2)
	_, keepers := w.restoreBeforeAttempt()
	w.purgeExternally(keepers[0].job, keepers[0].lane)
	w.until(2, "the orphan's end", func() bool { return w.keepers[keepers[0].lane] == nil })
	if !w.core.engine.Cluster().Node(keepers[0].node.id).Schedulable {
		t.Error("the orphan's node is still unschedulable")
	}
}

func checkLaneRunsAnotherGang(_ *testing.T, w *world) {
	w.laneIdle = time.Hour
	w.restart(2)
	w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
	id, _ := w.startGang(2, simSpec(16, 8))
	snapshot := maps.Clone(w.kv)
	w.wantSuccessInAttempt(id, 1)
	w.runSteps = 1 << 30
	_, keepers := w.startGang(2, simSpec(16, 8)) // this gang reuses the same lanes
	w.laneIdle = 0
	w.restoreSnapshot(snapshot)
	w.wantStillRunning(keepers)
	w.wantSuccessInAttempt(id, 2)
	w.wantFailures(id, 0)
}

func checkForeignLane(t *testing.T, w *world) {
	node := w.nodes[0].id
	var jobs []msg.LaneJob
	for _, id := range []gang.LaneID{gang.SealKey("other").Installation().LaneID("a", gang.Fence{}, 1, 0), "0123456789abcdef"} {
		jobs = append(jobs, msg.LaneJob{Job: gang.LaneJobID("ddim", node, id), Lane: id, Allocation: "a", Node: node})
	}
	harms := func(in msg.Input) bool {
		return slices.ContainsFunc(w.core.Step(w.now, in).Actions, func(a msg.Action) bool {
			_, purges := a.(msg.PurgeLane)
			_, refuses := a.(msg.RefuseLane)
			return purges || refuses
		})
	}
	if harms(msg.LaneJobsListed{Jobs: jobs}) || w.core.engine.Cluster().Node(node).Schedulable || w.core.View().Displaced() == nil {
		t.Error("foreign lanes were purged, or their node takes gangs, or an agent without records may lead")
	}
	w.wantSuccessInAttempt(w.submit(simSpec(8, 8)), 1)
	if v := w.core.View(); v.Displaced() != nil || len(v.core.strays.Conditions()) != 1 {
		t.Errorf("with records: displaced by %v, conditions %v", v.Displaced(), v.core.strays.Conditions())
	}
	for _, j := range jobs {
		j.Ended = true
		if !w.core.View().ForeignLane(j.Lane) || harms(msg.KeeperAdmit{Keeper: msg.Keeper{Lane: j.Lane, Allocation: "a"}, State: msg.KeeperIdle}) || harms(msg.LaneJobChanged{Job: j}) {
			t.Errorf("foreign lane %s was treated as this installation's", j.Lane)
		}
	}
	w.wantSuccessInAttempt(w.submit(simSpec(16, 8)), 1)
}

func TestDisplaced_OtherNodePool(t *testing.T) {
	w := readyWorld(t, 700, 2, 2)
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: "gangd.ddim.n.abcdef-0", Lane: "abcdef-0", Allocation: "a", Node: "of another pool"}})
	if v := w.core.View(); v.Displaced() != nil || len(v.core.strays.Conditions()) > 0 {
		t.Errorf("displaced by %v, conditions %v", v.Displaced(), v.core.strays.Conditions())
	}
}
