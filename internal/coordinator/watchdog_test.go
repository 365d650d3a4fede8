package coordinator

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/rankhealth"
	"github.com/gangd/gangd/internal/gang"
)

// reportRankSteps makes every rank of a gang report a step. mutate changes each rank's report.
func (w *world) reportRankSteps(id gang.ID, step, steps int, mutate func(rank int, s *msg.RankStep)) {
	w.t.Helper()
	g := w.core.gangs.Get(id)
	run := g.Run()
	first := 0
	for _, l := range slices.Clone(g.Lanes()) {
		report := msg.KeeperStep{Keeper: l.Keeper(), Run: run, N: steps}
		for i := range l.GPUs() {
			one := msg.RankStep{Rank: first + i, I: step, Millis: 1000}
			mutate(first+i, &one)
			if i == 0 {
				report.RankStep = one
			} else {
				report.Others = append(report.Others, one)
			}
		}
		w.send(report)
		first += len(l.GPUs())
	}
}

// startLongRun starts a gang whose run outlasts the test, so that the test can report for its ranks.
func (w *world) startLongRun(spec gang.Spec) gang.ID {
	w.t.Helper()
	w.runSteps = 1000
	id, _ := w.startGang(2, spec)
	return id
}

func unchanged(int, *msg.RankStep) {}

// quarantinedGPUs returns the sorted UUIDs of the quarantined GPUs.
func (w *world) quarantinedGPUs() []string {
	var out []string
	for _, q := range w.core.View().Quarantines() {
		out = append(out, q.UUID)
	}
	slices.Sort(out)
	return out
}

// A GPU that computes wrong results is quarantined, across a failover, until an operator releases it. The gang
// resumes elsewhere from an earlier checkpoint.
func TestWrongResult_QuarantinesTheGPU(t *testing.T) {
	w := readyWorld(t, 400, 2, 2)
	id := w.startLongRun(checkpointedSpec("production", 4, 4))
	g := w.core.gangs.Get(id)
	unhealthy := g.Lanes()[0].UUIDs()[2]
	w.core.gangs.AddCommittedCheckpoints(g, gang.Saved{Attempt: 1, Step: 102, Steps: 200}, gang.Saved{Attempt: 1, Step: 100, Steps: 200})
	w.saved[id] = slices.Clone(g.SavedCheckpoints())
	w.reportRankSteps(id, 101, 200, unchanged)
	w.reportRankSteps(id, 102, 200, func(r int, s *msg.RankStep) { s.CRC = uint32(btoi(r == 2)) })
	if got := w.quarantinedGPUs(); !slices.Equal(got, []string{unhealthy}) {
		t.Fatalf("quarantined GPUs = %v, want %s", got, unhealthy)
	}
	if a := g.Attempts()[0]; a.WrongFrom != 102 || a.SavedStep != 100 || g.Failures() != 0 || !mentions(a.Why, "rank 2", "step 102") {
		t.Errorf("the attempt is recorded as %+v, with %d failures", a, g.Failures())
	}
	w.restart(2)
	w.until(2, "the gang runs again", func() bool { return w.state(id) == gang.Running })
	g = w.core.gangs.Get(id)
	if g.ResumeCheckpoint() == nil || g.ResumeCheckpoint().Step != 100 || slices.Contains(g.Lanes()[0].UUIDs(), unhealthy) {
		t.Errorf("the gang resumes from %+v on %v", g.ResumeCheckpoint(), g.Lanes()[0].UUIDs())
	}
	for _, n := range w.core.View().Nodes() {
		for _, gpu := range n.GPUs {
			if want := gpu.UUID != unhealthy; gpu.Healthy != want || !want && !mentions(gpu.Reason, "quarantine", "rank 2") {
				t.Errorf("GPU status = %+v, want only the faulty GPU unhealthy and quarantined", gpu)
			}
		}
	}
	if err := w.requestErr(msg.EndQuarantineRequest{GPU: "GPU-9", Reply: 901}); !errors.Is(err, gang.ErrNoQuarantine) {
		t.Errorf("releasing an unknown GPU returned %v, want ErrNoQuarantine", err)
	}
	if err := w.requestErr(msg.EndQuarantineRequest{GPU: unhealthy[:len(unhealthy)-1], Reply: 901}); err != nil || len(w.quarantinedGPUs()) > 0 || w.kv["quarantine/"+unhealthy] != nil {
		t.Errorf("after the release: error %v, quarantined GPUs %v, record %q; want none", err, w.quarantinedGPUs(), w.kv["quarantine/"+unhealthy])
	}
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// A faulty program gives wrong results on every GPU. The gang fails, and the GPUs are released.
func TestWrongResult_FaultyProgramLeavesNoQuarantine(t *testing.T) {
	w := readyWorld(t, 401, 2, 2)
	id := w.startLongRun(simSpec(2, 2))
	for attempt := 1; attempt <= maxWrongAttempts; attempt++ {
		w.reportRankSteps(id, 900, 1000, func(r int, s *msg.RankStep) { s.CRC = uint32(r) })
		if got := len(w.quarantinedGPUs()); got != 2 {
			t.Fatalf("after attempt %d, %d GPUs are in quarantine", attempt, got)
		}
		w.until(2, "the gang runs again", func() bool { return w.state(id) == gang.Running })
	}
	w.reportRankSteps(id, 900, 1000, func(r int, s *msg.RankStep) { s.CRC = uint32(r) })
	w.until(2, "the gang's end", func() bool { return w.state(id) == gang.Failed })
	if why := w.core.gangs.Get(id).Why(); len(w.quarantinedGPUs()) > 0 || !mentions(why, "params") {
		t.Errorf("quarantined GPUs = %v, want none; the gang failed with: %s", w.quarantinedGPUs(), why)
	}
}

// A runner's own error report names the faulty rank, which may belong to another member.
func TestWrongResult_RunnerNamesTheRank(t *testing.T) {
	for _, c := range []struct {
		class   string
		culprit *int
		wrong   []int // the ranks whose GPUs are quarantined
	}{
		{msg.ClassCorrupt, ptr(9), []int{9}},
		{msg.ClassCorrupt, nil, []int{1}},
		{msg.ClassDisputed, ptr(0), []int{0, 1}},
		{msg.ClassNotFinite, nil, nil},
	} {
		w := readyWorld(t, 402, 3, 2)
		id := w.startLongRun(simSpec(16, 8))
		w.reportRankSteps(id, 900, 1000, unchanged)
		g := w.core.gangs.Get(id)
		var want []string
		for _, r := range c.wrong {
			want = append(want, g.Lanes()[r/8].UUIDs()[r%8])
		}
		w.send(msg.KeeperError{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Rank: 1, Class: c.class, Culprit: c.culprit, GoodStep: 899, Message: "x"})
		if got := w.quarantinedGPUs(); !slices.Equal(got, want) || g.State() == gang.Running || g.State() == gang.Failed {
			t.Errorf("%s: the gang is %s; quarantined GPUs = %v, want %v", c.class, g.State(), got, want)
		}
	}
}

func TestWrongResult_AfterThePeersHaveFinished(t *testing.T) {
	w := readyWorld(t, 402, 3, 2)
	id := w.startLongRun(simSpec(16, 8))
	w.reportRankSteps(id, 900, 1000, unchanged)
	g := w.core.gangs.Get(id)
	first := g.Lanes()[0]
	want := []string{first.UUIDs()[0]}
	w.core.freeFinishedMember(g, g.Lanes()[1])
	w.send(msg.KeeperError{Keeper: first.Keeper(), Run: g.Run(), Class: msg.ClassCorrupt, Culprit: ptr(0), Message: "decoder"})
	if got := w.quarantinedGPUs(); !slices.Equal(got, want) || g.State() == gang.Running || g.State().Terminal() {
		t.Errorf("the gang is %s; quarantined GPUs = %v, want %v", g.State(), got, want)
	}
}

func ptr(i int) *int { return &i }

// A GPU can be found faulty after another gang has been placed on it.
func TestQuarantine_MovesTheRunningGang(t *testing.T) {
	w := readyWorld(t, 407, 1, 1)
	id := w.startLongRun(checkpointedSpec("production", 4, 4))
	g := w.core.gangs.Get(id)
	w.reportRankSteps(id, 900, 1000, unchanged)
	w.core.gangs.AddCommittedCheckpoints(g, gang.Saved{Attempt: 1, Step: 900, Steps: 1000})
	unhealthy := g.Lanes()[0].UUIDs()[1]
	w.core.stopper.isolate([]string{unhealthy}, gang.Quarantine{Why: "it is wrong", Gang: "sea-00000000", Attempt: 1})
	w.send(msg.Tick{})
	w.until(1, "the gang runs again", func() bool { return g.Attempt() == 2 && w.state(id) == gang.Running })
	if a := g.Attempts()[0]; slices.Contains(g.Lanes()[0].UUIDs(), unhealthy) || g.ResumeCheckpoint() != nil || !mentions(a.Why, "member 0", "client-0", "it is wrong") {
		t.Errorf("the gang runs on %v and resumed from %+v; attempt 1 is recorded as %+v", g.Lanes()[0].UUIDs(), g.ResumeCheckpoint(), a)
	}
}

// A gang that reports no progress is stopped. A lagging rank is blamed, or else a member that fails to stop.
func TestHang_BlamesTheLaggingRank(t *testing.T) {
	w := readyWorld(t, 403, 3, 3)
	id := w.startLongRun(checkpointedSpec("production", 16, 8)) // a pending save of a step that never comes must not delay the verdict
	for i := range 5 {
		w.tickFor(time.Second)
		w.reportRankSteps(id, 900+i, 1000, func(r int, s *msg.RankStep) {
			if r == 12 && i == 4 {
				s.I-- // this rank lags one step behind
			}
		})
	}
	g := w.core.gangs.Get(id)
	w.send(msg.KeeperMissed{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Done: 904})
	if s := w.saving[g.Run()]; s.step != 905 {
		t.Fatalf("the ordered save is %+v, want step 905", s)
	}
	node := g.Members()[1].Node
	w.tickFor(10*time.Minute - time.Second)
	if g.State() != gang.Running {
		t.Fatalf("before the hang timeout the gang is %s: %s", g.State(), g.Why())
	}
	w.tickFor(3 * time.Second)
	if a := g.Attempts(); len(a) != 1 || !slices.Contains(g.AvoidedNodes(), node) || !mentions(a[0].Why, "rank 12") || g.Failures() != 1 {
		t.Errorf("the gang is %s, avoids %v, failed %d times: %+v", g.State(), g.AvoidedNodes(), g.Failures(), a)
	}
}

func TestHang_BlamesTheMemberThatDoesNotStop(t *testing.T) {
	w := newWorld(t, 404, 3, 3)
	w.laneIdle = time.Minute
	w.restart(3)
	w.until(3, "the leader schedules", func() bool { return w.core.step.Deciding() })
	id := w.startLongRun(simSpec(16, 8))
	for i := range 5 {
		w.tickFor(time.Second)
		w.reportRankSteps(id, 900+i, 1000, unchanged)
	}
	g := w.core.gangs.Get(id)
	lanes := slices.Clone(g.Lanes())
	w.core.watchdog.handleFinding(g, rankhealth.Finding{Kind: rankhealth.Hang, Step: 904, Why: "nothing is heard"})
	w.send(msg.Tick{})
	if g.State() != gang.Recovering || len(g.AvoidedNodes()) > 0 {
		t.Fatalf("the gang is %s, and avoids %v", g.State(), g.AvoidedNodes())
	}
	run := g.Run()
	w.send(msg.KeeperEnded{Keeper: lanes[0].Keeper(), Run: run, Outcome: msg.OutcomeYielded})
	w.send(msg.KeeperEnded{Keeper: lanes[1].Keeper(), Run: run, Outcome: msg.OutcomeCancelled})
	w.send(msg.KeeperClosed{Keeper: lanes[1].Keeper(), Reason: "its ranks did not stop"})
	if want := []string{lanes[1].Node()}; !slices.Equal(g.AvoidedNodes(), want) || !mentions(g.Attempts()[0].Why, "member 1") {
		t.Errorf("the gang avoids %v, want %v: %+v", g.AvoidedNodes(), want, g.Attempts())
	}
}

// A gang moves off a slow GPU at a checkpoint, if the move is worth its cost.
func TestSlowGPU_MovesTheGangIfWorthwhile(t *testing.T) {
	for _, c := range []struct {
		name  string
		steps int
		spec  gang.Spec
		nodes int
		want  bool
	}{
		{"many steps are left", 1000, checkpointedSpec("production", 8, 8), 2, true},
		{"few steps are left", 912, checkpointedSpec("production", 8, 8), 2, false},
		{"the gang cannot save", 1000, simSpec(8, 8), 2, false},
		{"no other GPU is free", 1000, checkpointedSpec("production", 8, 8), 1, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := readyWorld(t, 405, c.nodes, 2)
			w.runSteps = 1000
			id := w.submit(c.spec)
			w.tickFor(10 * time.Second) // the launch takes this long
			w.await(id, gang.Running)
			g := w.core.gangs.Get(id)
			slow := g.Lanes()[0].UUIDs()[3]
			w.send(msg.KeeperClocks{Keeper: g.Lanes()[0].Keeper(), GPU: slow, HeldBy: []string{"hardware thermal slowdown"}})
			for i := range 11 {
				w.tickFor(time.Second)
				w.reportRankSteps(id, 900+i, c.steps, func(r int, s *msg.RankStep) {
					if r == 3 {
						s.Millis *= 2
					}
				})
			}
			if w.core.checkpoints.InGrace(g) != c.want || (w.faultsOf(slow) > 0) != c.want {
				t.Fatalf("the gang migrates = %t, and the GPU has %d faults", w.core.checkpoints.InGrace(g), w.faultsOf(slow))
			}
			if !c.want {
				return
			}
			step := w.saving[g.Run()].step
			w.reportRankSteps(id, step, c.steps, unchanged)
			l := g.Lanes()[0]
			shards := make([]msg.Shard, 8)
			for i := range shards {
				shards[i].Rank = i
			}
			w.send(msg.KeeperSaved{Keeper: l.Keeper(), Run: g.Run(), Step: step, Shards: shards})
			w.saved[id] = []gang.Saved{*w.saving[g.Run()].commit}
			w.send(msg.KeeperCommitted{Keeper: l.Keeper(), Run: g.Run(), Step: step})
			w.until(2, "the gang runs again", func() bool { return g.Attempt() == 2 && w.state(id) == gang.Running })
			a := g.Attempts()[0]
			if a.Cause != "slow" || a.Mode != "graceful" || a.SavedStep != step || slices.Contains(g.Lanes()[0].UUIDs(), slow) || !mentions(a.Why, "rank 3", "1s") || !mentions(a.Why, "hardware thermal slowdown") {
				t.Errorf("the gang runs on %v; attempt 1 is recorded as %+v", g.Lanes()[0].UUIDs(), a)
			}
		})
	}
}

// The GPUs of a lane whose processes cannot be killed are quarantined until the processes are gone or an operator
// releases them.
func TestUnkillableProcesses_QuarantineTheirGPUs(t *testing.T) {
	for _, byOperator := range []bool{false, true} {
		w := readyWorld(t, 406, 1, 1)
		id, keepers := w.startGang(1, simSpec(2, 2))
		k := keepers[0]
		k.hung = true
		w.send(msg.CancelRequest{ID: id, Reply: 900})
		w.tickFor(closeWithin + time.Second)
		if got := w.core.View().Quarantines(); len(got) != 2 || got[0].Lane != k.lane || !mentions(got[0].Why, "client-0") || got[0].Node != "client-0" {
			t.Fatalf("quarantines = %+v, want both GPUs of the lane", got)
		}
		w.startTerm(1)
		w.until(1, "the leader schedules", func() bool { return w.core.step.Deciding() })
		if len(w.quarantinedGPUs()) != 2 {
			t.Fatalf("after a failover, quarantined GPUs = %v, want 2", w.quarantinedGPUs())
		}
		if byOperator {
			delete(w.keepers, k.lane) // the processes are gone, but nothing reports that
			w.must(w.requestErr(msg.EndQuarantineRequest{GPU: k.uuids[0], Reply: 901}))
		} else {
			w.unhang(k)
		}
		w.until(1, "all GPUs are free", func() bool { return w.core.engine.Cluster().Nodes()[0].Free().Count() == 8 })
		if len(w.quarantinedGPUs()) > 0 {
			t.Errorf("%v are still in quarantine", w.quarantinedGPUs())
		}
	}
}

// checkNotQuarantined checks that no lane is opened on a quarantined GPU.
func (w *world) checkNotQuarantined(a msg.OpenLane) {
	for _, u := range a.UUIDs {
		if q, err := w.core.health.Find(u); err == nil {
			w.t.Fatalf("lane %s is opened on GPU %s, which is in quarantine: %s\n%s", a.Lane, u, q.Why, w.traceTail())
		}
	}
}
