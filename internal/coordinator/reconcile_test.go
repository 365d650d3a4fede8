package coordinator

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// inconsistencies lists the known inconsistencies between Consul's records, Nomad's jobs and the keepers, and how
// gangd repairs each. run causes one in a world of two nodes, and checks the repair.
//
// Three rules decide all of them:
//   - Consul defines the desired state. A job or keeper without a record is stopped, if it belongs to this installation
//     and runs no gang.
//   - The nodes define the actual state. A lane that stays silent is lost, and its GPUs are withheld until its processes
//     are gone.
//   - A failure of one member requeues the whole gang.
var inconsistencies = []struct {
	when, then string
	run        func(t *testing.T, w *world)
}{{
	when: "a lane is opening, and Nomad has no job for it",
	then: "the next leader opens it: the same attempt continues",
	run: func(t *testing.T, w *world) {
		id := w.submit(simSpec(16, 8))
		w.restart(2) // the pending Nomad calls are lost
		w.wantSuccessInAttempt(id, 1)
	},
}, {
	when: "the job of a lane that is opening is gone from Nomad",
	then: "the gang is requeued without spending a retry",
	run: func(t *testing.T, w *world) {
		id := w.submit(simSpec(16, 8))
		lane := w.core.gangs.Get(id).Members()[1].Lane
		w.until(2, "dispatched", func() bool { return w.core.lanes.Get(lane).Stage() == lanes.Dispatched })
		w.purgeExternally(w.core.lanes.Get(lane).Job(), lane)
		w.wantSuccessInAttempt(id, 2)
		w.wantFailures(id, 0)
	},
}, {
	when: "Nomad has the job of a lane that has no record",
	then: "the job is purged and its keeper is refused, unless the keeper runs a gang",
	run: func(t *testing.T, w *world) {
		stray := w.startStrayJob("stray")
		w.post("nomad", msg.LaneJobsListed{Jobs: []msg.LaneJob{w.jobs[stray].view(stray)}})
		w.until(2, "neither job nor keeper", func() bool { return len(w.jobs) == 0 && len(w.keepers) == 0 })
	},
}, {
	when: "Nomad runs a lane of another installation",
	then: "the lane is left alone, and its node takes no gangs",
	run:  checkForeignLane,
}, {
	when: "Nomad says that a lane's allocation runs, and no keeper ever connected",
	then: "the gang is queued again once its members are late, and avoids the node",
	run: func(t *testing.T, w *world) {
		id := w.submit(simSpec(8, 8))
		m := w.core.gangs.Get(id).Members()[0]
		w.until(2, "a job", func() bool { return len(w.jobs) == 1 })
		job := w.core.lanes.Get(m.Lane).Job()
		w.jobs[job].started = true // but no keeper starts
		w.post("nomad", msg.LaneJobChanged{Job: w.jobs[job].view(job)})
		w.wantSuccessInAttempt(id, 2)
		if avoid := w.core.gangs.Get(id).AvoidedNodes(); !slices.Contains(avoid, m.Node) {
			t.Errorf("the gang avoids %v, want %s", avoid, m.Node)
		}
	},
}, {
	when: "a lane's allocation runs, and its keeper has disconnected",
	then: "the lane is lost after lost_after, or when its node reports it gone: the gang is queued again",
	run: func(t *testing.T, w *world) {
		id, keepers := w.startGang(2, simSpec(8, 8))
		k := keepers[0]
		delete(w.keepers, k.lane)
		w.send(msg.KeeperGone{Keeper: k.id()})
		w.tickFor(simLease + time.Second)
		if node := w.core.engine.Cluster().Node(k.node.id); node.Free().Count() != 0 {
			t.Errorf("GPUs %v of the lane are free before its lease has expired", node.Free().Indexes())
		}
		w.wantSuccessInAttempt(id, 2)
	},
}, {
	when: "a keeper runs, and its job is gone from Nomad",
	then: "its gang is requeued and the keeper exits; an idle keeper exits immediately",
	run: func(t *testing.T, w *world) {
		w.laneIdle = time.Hour
		w.restart(2)
		w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
		w.wantSuccessInAttempt(w.submit(simSpec(8, 8)), 1)
		idle := w.keepersInOrder()[0]
		w.purgeExternally(idle.job, idle.lane)
		w.until(2, "the idle keeper's exit", func() bool { return w.keepers[idle.lane] == nil })
		w.laneIdle = 0
		w.restart(2)
		w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
		id := w.submit(simSpec(16, 8))
		w.until(2, "running", func() bool { return w.state(id) == gang.Running })
		for _, k := range w.keepersInOrder() {
			w.purgeExternally(k.job, k.lane)
		}
		w.wantSuccessInAttempt(id, 2)
		w.wantFailures(id, 0)
	},
}, {
	when: "a keeper runs, and its lane has no record",
	then: "the keeper is refused, and ends; the whole gang restarts",
	run: func(t *testing.T, w *world) {
		id, keepers := w.startGang(2, simSpec(16, 8))
		for _, k := range keepers {
			delete(w.kv, gang.LaneKey(k.node.id, k.lane))
		}
		w.restart(2)
		w.until(2, "the end of the keepers", func() bool {
			return w.keepers[keepers[0].lane] != keepers[0] && w.keepers[keepers[1].lane] != keepers[1]
		})
		w.wantSuccessInAttempt(id, 2)
	},
}, {
	when: "Nomad runs two allocations of one lane",
	then: "the first to connect is admitted, and the other is refused",
	run: func(t *testing.T, w *world) {
		id, keepers := w.startGang(2, simSpec(8, 8))
		second := msg.Keeper{Lane: keepers[0].lane, Allocation: "alloc-second"}
		w.send(msg.KeeperAdmit{Keeper: second, State: msg.KeeperNew})
		w.send(msg.KeeperClosed{Keeper: second, Reason: "refused"})
		w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: keepers[0].job, Lane: second.Lane, Allocation: second.Allocation, Ended: true, Failed: true}})
		w.wantSuccessInAttempt(id, 1)
	},
}, {
	when: "a lane runs a different gang from the one in its record",
	then: "the lane finishes that run without a record, and the recorded gang is requeued",
	run:  checkLaneRunsAnotherGang,
}, {
	when: "a lane has run a later gang than the one in its record",
	then: "the lane closes, and the recorded gang is requeued",
	run: func(t *testing.T, w *world) {
		w.laneIdle = time.Hour
		w.restart(2)
		w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
		id, _ := w.startGang(2, simSpec(16, 8))
		snapshot := maps.Clone(w.kv)
		w.wantSuccessInAttempt(id, 1)
		w.wantSuccessInAttempt(w.submit(simSpec(16, 8)), 1) // this gang reuses the same lanes
		w.laneIdle = 0
		w.restoreSnapshot(snapshot)
		w.wantSuccessInAttempt(id, 2)
		w.wantFailures(id, 0)
	},
}, {
	when: "only some lanes of a launching gang have already completed this attempt",
	then: "the whole gang is requeued",
	run: func(t *testing.T, w *world) {
		w.laneIdle = time.Hour
		w.restart(2)
		w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
		id := w.submit(simSpec(16, 8))
		var snapshot map[string][]byte
		w.until(2, "running", func() bool {
			if g := w.core.gangs.Get(id); g.State() == gang.Launching && g.Lanes()[0].Stage() < lanes.RunAccepted {
				snapshot = maps.Clone(w.kv)
			}
			return w.state(id) == gang.Running
		})
		w.wantSuccessInAttempt(id, 1)
		w.wantSuccessInAttempt(w.submit(simSpec(8, 8)), 1) // this gang reuses one of the lanes
		w.laneIdle = 0
		w.restoreSnapshot(snapshot)
		w.wantSuccessInAttempt(id, 2)
		w.wantFailures(id, 0)
		if why := w.core.gangs.Get(id).Attempts()[0].Why; !mentions(why, "Consul", "snapshot") {
			t.Errorf("attempt 1 ended with: %s; want a mention of the Consul snapshot", why)
		}
	},
}, {
	when: "the template of queued gangs was removed from Nomad",
	then: "running gangs continue; queued ones wait for it, with a reason",
	run: func(t *testing.T, w *world) {
		runs, _ := w.startGang(2, simSpec(16, 8))
		next := w.submit(simSpec(16, 8))
		w.wantSuccessInAttempt(runs, 1)
		w.until(2, "the next gang's launch", func() bool { return w.state(next) == gang.Launching })
		w.send(msg.LaneOpened{Lane: w.core.gangs.Get(next).Members()[0].Lane, Err: msg.ErrTemplate})
		w.until(2, "the next gang waits for its template", func() bool { return w.core.View().Gang(next).Code == client.WaitTemplateUnavailable })
		if why := w.core.gangs.Get(next).Why(); !strings.Contains(why, "template ddim") {
			t.Errorf("why = %q", why)
		}
	},
}, {
	when: "a node comes back from a reboot, without the keepers that it had",
	then: "its driver plugin lists no live lanes, so their gangs are queued again and the GPUs are free",
	run: func(t *testing.T, w *world) {
		id, keepers := w.startGang(2, simSpec(8, 8))
		k := keepers[0]
		w.disconnectNode(k.node)
		w.send(msg.HostSilent{UUIDs: k.node.uuids})
		delete(w.keepers, k.lane) // the keeper died with its machine
		w.reconnectNode(k.node)
		w.wantSuccessInAttempt(id, 2)
		w.tickFor(simLease + lanes.LeaseMargin)
		w.until(2, "the node's GPUs are free", func() bool { return w.core.engine.Cluster().Node(k.node.id).Free().Count() == 8 })
	},
}, {
	when: "a node comes back under another ID, with the keepers that it had",
	then: "its gangs continue, and keep their GPUs until they end",
	run: func(t *testing.T, w *world) {
		id, keepers := w.startGang(2, simSpec(8, 8))
		i := slices.Index(w.nodes, keepers[0].node)
		fresh := w.nodeView(i, 2)
		w.send(msg.NodeRemoved{ID: fresh.ID})
		fresh.ID = "node-again"
		w.send(msg.NodeChanged{Node: fresh})
		if free := w.core.engine.Cluster().Node(fresh.ID).Free().Count(); free != 0 {
			t.Errorf("under the node's new ID, %d of its GPUs are free, want 0", free)
		}
		w.wantSuccessInAttempt(id, 1)
	},
}, {
	when: "Consul was restored, and a running gang has no record",
	then: "its lanes run on, and their nodes take no gangs, until it ends or `gangd doctor -fix` stops it",
	run:  checkRestoreWithoutGang,
}, {
	when: "Consul was restored, and records a running gang as queued",
	then: "the gang waits for the end of that attempt, and then runs again",
	run:  checkRestoreWithoutAttempt,
}, {
	when: "Consul was restored, and records an ended gang as running",
	then: "the gang runs again, and keeps its first result",
	run: func(t *testing.T, w *world) {
		id, _ := w.startGang(2, simSpec(16, 8))
		snapshot := maps.Clone(w.kv)
		w.wantSuccessInAttempt(id, 1)
		first := w.manifest[id]
		w.restoreSnapshot(snapshot)
		w.wantSuccessInAttempt(id, 2)
		if got := w.core.gangs.Get(id).Artifact(); !reflect.DeepEqual(w.manifest[id], first) || *got != *first.Artifact {
			t.Errorf("the gang's result is %+v, want its first result %+v", got, first.Artifact)
		}
	},
}, {
	when: "Consul was restored, and records a gang as running that its lanes have yielded",
	then: "it is requeued without spending a retry",
	run: func(t *testing.T, w *world) {
		w.laneIdle = time.Minute
		w.restart(2)
		w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
		id, keepers := w.startGang(2, simSpec(16, 8))
		snapshot := maps.Clone(w.kv)
		k := keepers[0]
		w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Preempted: true, Message: "preempted"}})
		w.until(2, "the gang is in backoff, and its lanes are idle", func() bool { return w.state(id) == gang.Queued })
		w.restoreSnapshot(snapshot)
		w.wantSuccessInAttempt(id, 2)
		w.wantFailures(id, 0)
	},
}, {
	when: "Consul was restored into new servers, and keepers have seen a later term",
	then: "the leader raises the epoch, and keepers accept the next term",
	run: func(t *testing.T, w *world) {
		w.fence = 100
		w.restart(2)
		w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
		id, _ := w.startGang(2, simSpec(16, 8))
		w.fence = 0 // Consul's index starts over
		w.restart(2)
		w.wantSuccessInAttempt(id, 1)
		if epoch := w.core.cfg.Fence.Epoch; epoch != 2 {
			t.Errorf("the epoch is %d", epoch)
		}
	},
}, {
	when: "Nomad's event stream was lost and has reconnected",
	then: "all nodes and jobs are listed again, and missing ones count as gone",
	run: func(t *testing.T, w *world) {
		id, keepers := w.startGang(2, simSpec(8, 8))
		k := keepers[0]
		delete(w.jobs, k.job) // an operator purged it, and the keeper could not report that
		delete(w.keepers, k.lane)
		stray := w.startStrayJob("stray")
		w.tickFor(2 * blockedLaneTimeout)
		w.inbox = make(map[string][]msg.Input)
		w.reconnect(w.keepers[w.jobs[stray].order.Lane])
		w.post("nomad", msg.NodesListed{Nodes: []msg.NodeView{w.nodeView(0, 2), w.nodeView(1, 2)}})
		w.post("nomad", msg.LaneJobsListed{Jobs: []msg.LaneJob{w.jobs[stray].view(stray)}})
		w.wantSuccessInAttempt(id, 2)
		w.until(2, "the stray job's end", func() bool { return w.jobs[stray] == nil })
	},
}, {
	when: "Nomad was restored, and has the jobs of old lanes instead of the current ones",
	then: "the jobs of closed lanes are purged; gangs whose jobs are gone are queued again",
	run: func(t *testing.T, w *world) {
		id, keepers := w.startGang(2, simSpec(16, 8))
		for _, k := range keepers { // Nomad's clients stop the allocations that the servers do not know
			delete(w.jobs, k.job)
			w.stopTask(k, "the servers do not know it")
		}
		old := w.startStrayJob("old")
		w.tickFor(2 * blockedLaneTimeout)
		w.post("nomad", msg.LaneJobsListed{Jobs: []msg.LaneJob{w.jobs[old].view(old)}})
		w.wantSuccessInAttempt(id, 2)
		w.wantFailures(id, 0)
		w.until(2, "the old job's end", func() bool { return w.jobs[old] == nil })
	},
}, {
	when: "Nomad collected the allocation of a lane that ended while no gangd led",
	then: "the lane is closed, and its gang is queued again",
	run: func(t *testing.T, w *world) {
		id, keepers := w.startGang(2, simSpec(8, 8))
		delete(w.keepers, keepers[0].lane)
		w.jobs[keepers[0].job].started = true
		w.jobs[keepers[0].job].alloc = "" // the allocation was garbage-collected
		w.restart(2)
		w.wantSuccessInAttempt(id, 2)
	},
}, {
	when: "the next leader's clock is an hour ahead",
	then: "gangs keep running; the hour counts as if it had passed, for max_run and for what tenants are charged",
	run:  func(t *testing.T, w *world) { w.checkClockJump(t, time.Hour) },
}, {
	when: "the next leader's clock is an hour behind",
	then: "gangs keep running; no backoff is extended, and the time since is not charged",
	run:  func(t *testing.T, w *world) { w.checkClockJump(t, -time.Hour) },
}}

func TestReconcile_RepairsInconsistentState(t *testing.T) {
	for _, row := range inconsistencies {
		t.Run(row.when, func(t *testing.T) {
			t.Log("expected:", row.then)
			w := readyWorld(t, 700, 2, 2)
			row.run(t, w)
			w.until(2, "nothing is left", func() bool { return len(w.jobs)+len(w.keepers) == 0 })
		})
	}
}

// wantSuccessInAttempt waits for a gang to succeed, and checks its number of attempts.
func (w *world) wantSuccessInAttempt(id gang.ID, attempts int) {
	w.t.Helper()
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	if n := w.core.gangs.Get(id).Attempt(); n != attempts {
		w.t.Errorf("gang %s took %d attempts, want %d: %+v", id, n, attempts, w.core.gangs.Get(id).Attempts())
	}
}

func (w *world) wantFailures(id gang.ID, n int) {
	w.t.Helper()
	if got := w.core.gangs.Get(id).Failures(); got != n {
		w.t.Errorf("gang %s has %d failures, want %d", id, got, n)
	}
}

// purgeExternally simulates an operator purging a lane's job, and queues Nomad's event for it.
func (w *world) purgeExternally(job string, lane gang.LaneID) {
	delete(w.jobs, job)
	w.post("nomad", msg.LaneJobRemoved{Lane: lane})
}

// startStrayJob creates a Nomad job and a keeper for a lane that gangd does not know.
func (w *world) startStrayJob(name string) (job string) {
	lane := w.core.strays.Installation().LaneID(gang.ID(name), gang.Fence{}, 1, 0)
	job = gang.LaneJobID("ddim", w.nodes[1].id, lane)
	w.jobs[job] = &simJob{order: msg.OpenLane{Lane: lane, Job: job, Node: w.nodes[1].id, UUIDs: w.nodes[1].uuids}, alloc: "alloc-" + string(lane)}
	w.startJob(job)
	w.inbox["nomad"] = nil // drop Nomad's events about it
	return job
}

// restoreSnapshot restores Consul from a snapshot, which ends the current term.
func (w *world) restoreSnapshot(snapshot map[string][]byte) {
	w.kv = snapshot
	w.restored = true
	clear(w.ended)
	clear(w.finished) // a repeated run starts with no finished ranks
	w.restart(2)
	w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
}

// checkClockJump shifts the clock between two terms, while one gang is running and one is in backoff.
func (w *world) checkClockJump(t *testing.T, step time.Duration) {
	w.runSteps = 100
	running, _ := w.startGang(2, simSpec(8, 8))
	backingOff, others := w.startGang(2, simSpec(8, 8))
	k := others[0]
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Preempted: true, Message: "preempted"}})
	w.until(2, "a backoff", func() bool {
		return w.state(backingOff) == gang.Queued && w.core.gangs.Get(backingOff).Record().BackoffUntil > 0
	})
	w.now = w.now.Add(step)
	before := w.now
	w.restart(2)
	w.until(2, "the preempted gang's second attempt", func() bool { return w.core.gangs.Get(backingOff).Attempt() == 2 })
	if waited := w.now.Sub(before); waited > time.Minute {
		t.Errorf("the gang's backoff lasted another %s", waited)
	}
	w.wantSuccessInAttempt(running, 1)
	w.wantSuccessInAttempt(backingOff, 2)
	w.until(2, "no lane", func() bool { return w.core.lanes.Count() == 0 })
	hour := 8 * time.Hour.Milliseconds()
	if used := w.core.gangs.Get(running).Record().GPUMillis; used < 0 || (used >= hour) != (step > 0) {
		t.Errorf("the gang was charged %d GPU-milliseconds", used)
	}
}
