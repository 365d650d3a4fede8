package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// checkpointedSpec returns the spec of a gang that can save checkpoints.
func checkpointedSpec(tier string, gpus, perNode int) gang.Spec {
	s := tierSpec(tier, gpus, perNode)
	s.Checkpoint = &gang.Checkpoint{}
	return s
}

// awaitStep runs a gang until its slowest member has completed n steps.
func (w *world) awaitStep(id gang.ID, n int) {
	w.t.Helper()
	w.until(2, "the gang reaches the step", func() bool { return w.core.gangs.Get(id).Progress().Step >= n })
}

// startPreemption runs a checkpointed gang for one step, and then submits a more urgent gang that needs half of its GPUs.
func (w *world) startPreemption() (low, high gang.ID) {
	w.t.Helper()
	low = w.submit(checkpointedSpec("background", 16, 8))
	w.until(2, "running", func() bool { return w.state(low) == gang.Running })
	w.awaitStep(low, 1)
	w.now = w.now.Add(time.Second)
	high = w.submit(tierSpec("interactive", 8, 8))
	return low, high
}

// A preempted gang saves a checkpoint first, so it loses no work and resumes from there.
func TestPreemption_VictimSavesFirst(t *testing.T) {
	w := readyWorld(t, 40, 2, 2)
	w.runSteps = 30
	low, high := w.startPreemption()
	if w.state(low) != gang.Running || !w.core.checkpoints.InGrace(w.core.gangs.Get(low)) {
		t.Fatalf("the gang is %s, want it running and saving a last checkpoint", w.state(low))
	}
	w.until(2, "both gangs succeed", func() bool { return w.state(high) == gang.Succeeded && w.state(low) == gang.Succeeded })
	rec := w.core.gangs.Get(low).Record()
	if a := rec.Attempts[0]; a.Cause != "preempted" || a.Mode != string(scheduler.Graceful) || a.SavedStep < 2 || a.LostGPUMillis > 16*1000 {
		t.Errorf("attempt 1 is recorded as %+v", a)
	}
	if w.counts["resumed"] != 2 {
		t.Errorf("%d members resumed from the checkpoint", w.counts["resumed"])
	}
}

// The preemptor is canceled while the victim is still saving. The victim continues, and no rank is left waiting.
func TestPreemption_VictimContinuesIfCalledOff(t *testing.T) {
	w := readyWorld(t, 41, 2, 2)
	w.runSteps = 30
	low, high := w.startPreemption()
	w.send(msg.CancelRequest{ID: high, Reply: 900})
	w.until(2, "success", func() bool { return w.state(low) == gang.Succeeded })
	if rec := w.core.gangs.Get(low).Record(); rec.Attempt != 1 {
		t.Errorf("the gang took %d attempts", rec.Attempt)
	}
}

// The victim cannot wait for a step that takes longer than the grace period.
func TestPreemption_VictimWithLongStepsStopsAtOnce(t *testing.T) {
	w := readyWorld(t, 42, 1, 1)
	w.runSteps = 30
	low, keepers := w.startGang(1, checkpointedSpec("background", 8, 8))
	k := keepers[0]
	w.send(msg.KeeperStep{Keeper: k.id(), Run: k.run, N: 40, RankStep: msg.RankStep{I: 1, Millis: 26_000}})
	w.now = w.now.Add(time.Second)
	w.submit(tierSpec("interactive", 8, 8))
	if w.state(low) != gang.Preempting {
		t.Fatalf("the gang is %s", w.state(low))
	}
	if a := w.core.gangs.Get(low).Attempts()[0]; a.Mode != string(scheduler.Hard) {
		t.Errorf("the attempt is recorded as %+v", a)
	}
}

// After a rank is lost, the gang resumes from the newest checkpoint, even if the leader that committed it died before
// adding it to the record.
func TestLostRank_ResumesFromNewestCheckpoint(t *testing.T) {
	for name, crash := range map[string]bool{"the leader survives": false, "the leader dies too": true} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 43, 2, 2)
			w.runSteps = 30
			id := w.submit(checkpointedSpec("production", 16, 8))
			w.until(2, "two checkpoints", func() bool { return len(w.saved[id]) == gang.MaxSaved })
			newest := w.saved[id][0]
			k := w.keepers[w.core.gangs.Get(id).Members()[1].Lane]
			if crash {
				w.restart(2)
			}
			w.post(string(k.lane), msg.KeeperRankExit{Keeper: k.id(), Run: k.run, Message: "killed"})
			w.endKeeper(k, msg.KeeperClosed{Keeper: k.id(), Reason: "rank lost"})
			w.until(2, "the second attempt runs", func() bool {
				return w.core.gangs.Get(id) != nil && w.core.gangs.Get(id).Attempt() == 2 && w.state(id) == gang.Running
			})
			if r := w.core.gangs.Get(id).ResumeCheckpoint(); r == nil || r.Step < newest.Step {
				t.Errorf("the gang resumes from %+v, want the committed checkpoint %+v", r, newest)
			}
			w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
		})
	}
}

// A preempted gang is canceled while it is queued to resume.
func TestCancel_KeepsCheckpointsOfAQueuedGang(t *testing.T) {
	w := readyWorld(t, 45, 2, 2)
	w.runSteps = 30
	low := w.submit(checkpointedSpec("background", 16, 8))
	w.until(2, "running", func() bool { return w.state(low) == gang.Running })
	w.awaitStep(low, 1)
	w.now = w.now.Add(time.Second)
	w.submit(tierSpec("interactive", 16, 8))
	w.until(2, "the gang waits", func() bool { return w.state(low) == gang.Queued })
	if len(w.saved[low]) == 0 {
		t.Fatal("the preempted gang saved no checkpoint")
	}
	w.send(msg.CancelRequest{ID: low, Reply: 900})
	w.await(low, gang.Cancelled)
	w.tickFor(time.Second)
	if len(w.saved[low]) == 0 || w.core.gangs.Get(low).NewestCheckpoint() == nil {
		t.Error("the gang's checkpoints are gone")
	}
}

// A node is drained while a gang there is nearly done. The gang saves its last step and is then allowed to finish.
func TestDrain_LetsANearlyDoneGangFinish(t *testing.T) {
	for _, done := range []int{29, 30} {
		w := readyWorld(t, 46, 2, 2)
		w.runSteps = 30
		id, keepers := w.startGang(1, checkpointedSpec("production", 8, 8))
		k := keepers[0]
		w.send(msg.KeeperStep{Keeper: k.id(), Run: k.run, N: 30, RankStep: msg.RankStep{I: done, Millis: 100}})
		view := w.nodeView(0, 2)
		if view.ID != k.node.id {
			view = w.nodeView(1, 2)
		}
		view.Draining = true
		view.Eligible = false
		w.send(msg.NodeChanged{Node: view})
		g := w.core.gangs.Get(id)
		if g.State() != gang.Running || !w.core.checkpoints.InGrace(g) {
			t.Fatalf("after step %d of 30 the gang is %s: %s", done, g.State(), g.Why())
		}
		if done < 30 && w.saving[g.Run()].step != 30 {
			t.Errorf("after step 29 of 30 the ordered save is %+v, want step 30", w.saving[g.Run()])
		}
	}
}

// A program without the runner protocol reports no steps. It still saves checkpoints, both periodically and before it
// is preempted.
func TestOrdinaryProgram_SavesCheckpoints(t *testing.T) {
	w := readyWorld(t, 45, 1, 1)
	w.noProtocol = true
	w.runSteps = 1_000_000
	spec := checkpointedSpec("background", 8, 8)
	spec.Checkpoint.Every = time.Second
	low := w.submit(spec)
	w.until(1, "two checkpoints", func() bool { return len(w.core.gangs.Get(low).SavedCheckpoints()) == gang.MaxSaved })
	w.restart(1)
	w.until(1, "a third checkpoint", func() bool {
		g := w.core.gangs.Get(low)
		return g != nil && len(g.SavedCheckpoints()) > 0 && g.SavedCheckpoints()[0].Step > gang.MaxSaved
	})
	w.until(1, "the leader schedules", func() bool { return w.core.step.Deciding() })
	high := w.submit(tierSpec("interactive", 8, 8))
	w.until(1, "the victim's attempt has ended", func() bool { return w.core.gangs.Get(low).EndedAttempt() != nil })
	rec := w.core.gangs.Get(low).Record()
	if a := rec.Attempts[0]; a.Cause != "preempted" || a.SavedStep <= gang.MaxSaved || rec.Failures != 0 {
		t.Errorf("after %d failures, attempt 1 is recorded as %+v", rec.Failures, a)
	}
	w.runSteps = 1
	w.until(1, "both gangs succeed", func() bool { return w.state(high) == gang.Succeeded && w.state(low) == gang.Succeeded })
	if w.counts["resumed"] == 0 {
		t.Error("the gang restarted from the beginning")
	}
}
