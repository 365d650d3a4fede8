package coordinator

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// plays has one for each row of Disagreements: it brings the disagreement about in a
// world of two nodes, and asks for what the row says.
var plays = map[string]func(t *testing.T, w *world){
	LaneWithoutJob: func(t *testing.T, w *world) {
		id := w.submit(simSpec(16, 8))
		w.restart(2) // the calls are lost
		w.succeedsIn(id, 1)
	},
	JobVanished: func(t *testing.T, w *world) {
		id := w.submit(simSpec(16, 8))
		lane := w.core.gangs.get(id).rec.Members[1].Lane
		w.until(2, "dispatched", func() bool { return w.core.lanes.get(lane).reached == partDispatched })
		w.purgedBy(w.core.lanes.get(lane).rec.Job, lane)
		w.succeedsIn(id, 2)
		w.wantFailures(id, 0)
	},
	JobWithoutLane: func(t *testing.T, w *world) {
		stray := w.strayJob("stray")
		w.post("nomad", LaneJobsListed{Jobs: []LaneJob{w.jobs[stray].shown(stray)}})
		w.until(2, "neither job nor keeper", func() bool { return len(w.jobs) == 0 && len(w.keepers) == 0 })
	},
	AllocationWithoutKeeper: func(t *testing.T, w *world) {
		id := w.submit(simSpec(8, 8))
		m := w.core.gangs.get(id).rec.Members[0]
		w.until(2, "a job", func() bool { return len(w.jobs) == 1 })
		job := w.core.lanes.get(m.Lane).rec.Job
		w.jobs[job].started = true // and nothing starts
		w.post("nomad", LaneJobChanged{w.jobs[job].shown(job)})
		w.succeedsIn(id, 2)
		if avoid := w.core.gangs.get(id).rec.Avoid; !slices.Contains(avoid, m.Node) {
			t.Errorf("it avoids %v, and not %s", avoid, m.Node)
		}
	},
	KeeperVanished: func(t *testing.T, w *world) {
		id, keepers := w.running(2, simSpec(8, 8))
		k := keepers[0]
		delete(w.keepers, k.lane)
		w.tell(KeeperGone{k.id()})
		w.pass(simLease + time.Second)
		if node := w.core.engine.Cluster().Node(k.node.id); node.Free().Count() != 0 {
			t.Errorf("GPUs %v of it are free before its lease is over", node.Free().Indexes())
		}
		w.succeedsIn(id, 2)
	},
	KeeperWithoutJob: func(t *testing.T, w *world) {
		w.laneIdle = time.Hour
		w.restart(2)
		w.until(2, "deciding", func() bool { return w.core.deciding() })
		w.succeedsIn(w.submit(simSpec(8, 8)), 1)
		idle := w.keepersInOrder()[0]
		w.purgedBy(idle.job, idle.lane)
		w.until(2, "the end of the idle one", func() bool { return w.keepers[idle.lane] == nil })
		w.laneIdle = 0
		w.restart(2)
		w.until(2, "deciding", func() bool { return w.core.deciding() })
		id := w.submit(simSpec(16, 8))
		w.until(2, "running", func() bool { return w.state(id) == gang.Running })
		for _, k := range w.keepersInOrder() {
			w.purgedBy(k.job, k.lane)
		}
		w.succeedsIn(id, 2)
		w.wantFailures(id, 0)
	},
	KeeperWithoutLane: func(t *testing.T, w *world) {
		id, keepers := w.running(2, simSpec(16, 8))
		for _, k := range keepers {
			delete(w.kv, gang.LaneKey(k.node.id, k.lane))
		}
		w.restart(2)
		w.until(2, "the end of the keepers", func() bool {
			return w.keepers[keepers[0].lane] != keepers[0] && w.keepers[keepers[1].lane] != keepers[1]
		})
		w.succeedsIn(id, 2)
	},
	TwoAllocations: func(t *testing.T, w *world) {
		id, keepers := w.running(2, simSpec(8, 8))
		second := Keeper{keepers[0].lane, "alloc-second"}
		w.tell(KeeperAdmit{Keeper: second, State: KeeperNew})
		w.tell(KeeperClosed{Keeper: second, Reason: "refused"})
		w.tell(LaneJobChanged{LaneJob{Job: keepers[0].job, Lane: second.Lane, Allocation: second.Allocation, Ended: true, Failed: true}})
		w.succeedsIn(id, 1)
	},
	LaneOfAnother: playLaneOfAnother,
	LaneRanAnother: func(t *testing.T, w *world) {
		w.laneIdle = time.Hour
		w.restart(2)
		w.until(2, "deciding", func() bool { return w.core.deciding() })
		id, _ := w.running(2, simSpec(16, 8))
		snapshot := maps.Clone(w.kv)
		w.succeedsIn(id, 1)
		w.succeedsIn(w.submit(simSpec(16, 8)), 1) // in the same lanes
		w.laneIdle = 0
		w.setBack(snapshot)
		w.succeedsIn(id, 2)
		w.wantFailures(id, 0)
	},
	EndedInPart: func(t *testing.T, w *world) {
		w.laneIdle = time.Hour
		w.restart(2)
		w.until(2, "deciding", func() bool { return w.core.deciding() })
		id := w.submit(simSpec(16, 8))
		var snapshot map[string][]byte
		w.until(2, "running", func() bool {
			if g := w.core.gangs.get(id); g.rec.State == gang.Launching && g.lanes[0].reached < partAccepted {
				snapshot = maps.Clone(w.kv)
			}
			return w.state(id) == gang.Running
		})
		w.succeedsIn(id, 1)
		w.succeedsIn(w.submit(simSpec(8, 8)), 1) // in one of its lanes
		w.laneIdle = 0
		w.setBack(snapshot)
		w.succeedsIn(id, 2)
		w.wantFailures(id, 0)
		if why := w.core.gangs.get(id).rec.Attempts[0].Why; !mentions(why, "Consul", "snapshot") {
			t.Errorf("its first attempt ended so: %s", why)
		}
	},
	TemplateRemoved: func(t *testing.T, w *world) {
		runs, _ := w.running(2, simSpec(16, 8))
		next := w.submit(simSpec(16, 8))
		w.succeedsIn(runs, 1)
		w.until(2, "the next one's launch", func() bool { return w.state(next) == gang.Launching })
		w.tell(LaneOpened{Lane: w.core.gangs.get(next).rec.Members[0].Lane, Err: ErrTemplate})
		w.until(2, "the next one's wait", func() bool { return w.core.View().Gang(next).Code == gang.CodeTemplateUnavailable })
		if why := w.core.gangs.get(next).rec.Why; !strings.Contains(why, "template ddim") {
			t.Errorf("why = %q", why)
		}
	},
	NodeRebooted: func(t *testing.T, w *world) {
		id, keepers := w.running(2, simSpec(8, 8))
		k := keepers[0]
		w.cut(k.node)
		w.tell(HostSilent{k.node.uuids})
		delete(w.keepers, k.lane) // it died with its machine
		w.rejoin(k.node)
		w.succeedsIn(id, 2)
		w.pass(simLease + leaseMargin)
		w.until(2, "its GPUs are free", func() bool { return w.core.engine.Cluster().Node(k.node.id).Free().Count() == 8 })
	},
	NodeRenamed: func(t *testing.T, w *world) {
		id, keepers := w.running(2, simSpec(8, 8))
		i := slices.Index(w.nodes, keepers[0].node)
		fresh := w.view(i, 2)
		w.tell(NodeRemoved{fresh.ID})
		fresh.ID = "node-again"
		w.tell(NodeChanged{fresh})
		if free := w.core.engine.Cluster().Node(fresh.ID).Free().Count(); free != 0 {
			t.Errorf("under its new ID %d of its GPUs are free", free)
		}
		w.succeedsIn(id, 1)
	},
	ConsulForgotGang:    playForgottenGang,
	ConsulForgotAttempt: playForgottenAttempt,
	ForeignLane:         playForeignLane,
	ConsulForgotEnd: func(t *testing.T, w *world) {
		id, _ := w.running(2, simSpec(16, 8))
		snapshot := maps.Clone(w.kv)
		w.succeedsIn(id, 1)
		first := w.manifest[id]
		w.setBack(snapshot)
		w.succeedsIn(id, 2)
		if got := w.core.gangs.get(id).rec.Artifact; !reflect.DeepEqual(w.manifest[id], first) || *got != *first.Artifact {
			t.Errorf("its result is %+v, the first one was %+v", got, first.Artifact)
		}
	},
	ConsulForgotStop: func(t *testing.T, w *world) {
		w.laneIdle = time.Minute
		w.restart(2)
		w.until(2, "deciding", func() bool { return w.core.deciding() })
		id, keepers := w.running(2, simSpec(16, 8))
		snapshot := maps.Clone(w.kv)
		k := keepers[0]
		w.tell(LaneJobChanged{LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Preempted: true, Message: "preempted"}})
		w.until(2, "it rests, and its lanes are idle", func() bool { return w.state(id) == gang.Queued })
		w.setBack(snapshot)
		w.succeedsIn(id, 2)
		w.wantFailures(id, 0)
	},
	ConsulInNewServers: func(t *testing.T, w *world) {
		w.fence = 100
		w.restart(2)
		w.until(2, "deciding", func() bool { return w.core.deciding() })
		id, _ := w.running(2, simSpec(16, 8))
		w.fence = 0 // indexes begin anew
		w.restart(2)
		w.succeedsIn(id, 1)
		if epoch := w.core.cfg.Fence.Epoch; epoch != 2 {
			t.Errorf("the epoch is %d", epoch)
		}
	},
	EventsMissed: func(t *testing.T, w *world) {
		id, keepers := w.running(2, simSpec(8, 8))
		k := keepers[0]
		delete(w.jobs, k.job) // by an operator; the keeper cannot say so
		delete(w.keepers, k.lane)
		stray := w.strayJob("stray")
		w.pass(2 * blockedAfter)
		w.mail = make(map[string][]Input)
		w.reconnect(w.keepers[w.jobs[stray].order.Lane])
		w.post("nomad", NodesListed{[]NodeView{w.view(0, 2), w.view(1, 2)}})
		w.post("nomad", LaneJobsListed{Jobs: []LaneJob{w.jobs[stray].shown(stray)}})
		w.succeedsIn(id, 2)
		w.until(2, "the stray job's end", func() bool { return w.jobs[stray] == nil })
	},
	NomadSetBack: func(t *testing.T, w *world) {
		id, keepers := w.running(2, simSpec(16, 8))
		for _, k := range keepers { // its clients end what the servers do not know
			delete(w.jobs, k.job)
			w.stopTask(k, "the servers do not know it")
		}
		old := w.strayJob("old")
		w.pass(2 * blockedAfter)
		w.post("nomad", LaneJobsListed{Jobs: []LaneJob{w.jobs[old].shown(old)}})
		w.succeedsIn(id, 2)
		w.wantFailures(id, 0)
		w.until(2, "the old job's end", func() bool { return w.jobs[old] == nil })
	},
	NomadCollected: func(t *testing.T, w *world) {
		id, keepers := w.running(2, simSpec(8, 8))
		delete(w.keepers, keepers[0].lane)
		w.jobs[keepers[0].job].started = true
		w.jobs[keepers[0].job].alloc = "" // of which nothing is known any more
		w.restart(2)
		w.succeedsIn(id, 2)
	},
	ClockSetForth: func(t *testing.T, w *world) { w.runsOnThrough(t, time.Hour) },
	ClockSetBack:  func(t *testing.T, w *world) { w.runsOnThrough(t, -time.Hour) },
}

func TestWhatDoesNotAgreeIsMended(t *testing.T) {
	for _, row := range Disagreements {
		t.Run(row.When, func(t *testing.T) {
			play := plays[row.When]
			if play == nil {
				t.Fatal("no play shows what becomes of it")
			}
			w := ready(t, 700, 2, 2)
			play(t, w)
			w.until(2, "nothing is left", func() bool { return len(w.jobs)+len(w.keepers) == 0 })
		})
	}
	if len(plays) != len(Disagreements) {
		t.Errorf("there are %d plays for %d rows", len(plays), len(Disagreements))
	}
}

// succeedsIn waits for a gang to succeed, and asks that it took so many attempts.
func (w *world) succeedsIn(id gang.ID, attempts int) {
	w.t.Helper()
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	if n := w.core.gangs.get(id).rec.Attempt; n != attempts {
		w.t.Errorf("gang %s took %d attempts, not %d: %+v", id, n, attempts, w.core.gangs.get(id).rec.Attempts)
	}
}

func (w *world) wantFailures(id gang.ID, n int) {
	w.t.Helper()
	if got := w.core.gangs.get(id).rec.Failures; got != n {
		w.t.Errorf("gang %s counts %d failures, not %d", id, got, n)
	}
}

// purgedBy has somebody purge the job of a lane, and Nomad tell of it.
func (w *world) purgedBy(job string, lane gang.LaneID) {
	delete(w.jobs, job)
	w.post("nomad", LaneJobRemoved{lane})
}

// strayJob makes a job in Nomad, with its keeper, of a lane that gangd does not know.
func (w *world) strayJob(name string) (job string) {
	lane := w.core.strays.installation.LaneID(gang.ID(name), gang.Fence{}, 1, 0)
	job = gang.LaneJobID("ddim", w.nodes[1].id, lane)
	w.jobs[job] = &simJob{order: OpenLane{Lane: lane, Job: job, Node: w.nodes[1].id, UUIDs: w.nodes[1].uuids}, alloc: "alloc-" + string(lane)}
	w.startJob(job)
	w.mail["nomad"] = nil // nobody was told
	return job
}

// setBack restores Consul from a snapshot, which ends the present term.
func (w *world) setBack(snapshot map[string][]byte) {
	w.kv, w.wasSetBack = snapshot, true
	clear(w.ended)
	clear(w.finished) // who begins such a run anew finds nobody
	w.restart(2)
	w.until(2, "deciding", func() bool { return w.core.deciding() })
}

// runsOnThrough sets the clock between two terms, while one gang runs and one rests.
func (w *world) runsOnThrough(t *testing.T, step time.Duration) {
	w.runSteps = 100
	runs, _ := w.running(2, simSpec(8, 8))
	rests, others := w.running(2, simSpec(8, 8))
	k := others[0]
	w.tell(LaneJobChanged{LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Preempted: true, Message: "preempted"}})
	w.until(2, "a rest", func() bool { return w.state(rests) == gang.Queued && w.core.gangs.get(rests).rec.RestUntil > 0 })
	w.now = w.now.Add(step)
	for _, k := range w.keepersInOrder() {
		k.leaseTo = w.now.Add(simLease) // by a clock that nobody sets
	}
	before := w.now
	w.restart(2)
	w.until(2, "the other one's second attempt", func() bool { return w.core.gangs.get(rests).rec.Attempt == 2 })
	if waited := w.now.Sub(before); waited > time.Minute {
		t.Errorf("it rested for %s more", waited)
	}
	w.succeedsIn(runs, 1)
	w.succeedsIn(rests, 2)
	w.until(2, "no lane", func() bool { return w.core.lanes.count() == 0 })
	hour := 8 * time.Hour.Milliseconds()
	if used := w.core.gangs.get(runs).rec.GPUMillis; used < 0 || (used >= hour) != (step > 0) {
		t.Errorf("it was charged %d GPU-milliseconds", used)
	}
}
