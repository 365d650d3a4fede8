package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// elasticSpec returns the spec of a checkpointed gang that can run on one node or two.
func elasticSpec(tier string) gang.Spec {
	s := checkpointedSpec(tier, 16, 8)
	s.Elastic = []gang.Size{{GPUs: 8, Run: 2 * time.Hour}, {GPUs: 16, Run: time.Hour}}
	s.Estimate = time.Hour
	return s
}

// A manifest is being written when a preemption orders the save of a later step, which never completes. The earlier
// checkpoint still counts.
func TestCheckpoint_CountsAfterALaterOneIsOrdered(t *testing.T) {
	w := readyWorld(t, 90, 2, 2)
	w.runSteps = 40
	id, keepers := w.startGang(2, checkpointedSpec("background", 16, 8))
	g := w.core.gangs.Get(id)
	w.now = w.now.Add(time.Second)
	w.until(2, "a manifest is written but not yet reported", func() bool {
		commit := w.saving[g.Run()].commit
		return commit != nil && len(w.saved[id]) > 0 && w.saved[id][0] == *commit
	})
	written := w.saved[id][0]
	w.submit(tierSpec("interactive", 8, 8))
	if !w.core.checkpoints.InGrace(g) || w.saving[g.Run()].step <= written.Step {
		t.Fatalf("the gang is %s, and saves step %d after %d", w.state(id), w.saving[g.Run()].step, written.Step)
	}
	k := keepers[0]
	w.post(string(k.lane), msg.KeeperRankExit{Keeper: k.id(), Run: k.run, Message: "killed"})
	w.endKeeper(k, msg.KeeperClosed{Keeper: k.id(), Reason: "rank lost"})
	w.until(2, "the second attempt", func() bool { return g.Attempt() == 2 })
	if g.ResumeCheckpoint() == nil || *g.ResumeCheckpoint() != written {
		t.Errorf("the gang resumes from %+v, want the committed checkpoint %+v", g.ResumeCheckpoint(), written)
	}
}

// A GPU fails while its gang is saving for a preemption. The gang leaves that GPU even if the preemption is called off.
func TestFailedGPU_StopsGangAfterPreemptionIsCalledOff(t *testing.T) {
	w := readyWorld(t, 91, 2, 2)
	w.runSteps = 40
	id, keepers := w.startGang(2, checkpointedSpec("background", 16, 8))
	g := w.core.gangs.Get(id)
	w.awaitStep(id, 1)
	w.now = w.now.Add(time.Second)
	high := w.submit(tierSpec("interactive", 8, 8))
	w.until(2, "the gang's ranks wait at the step", func() bool { return w.saving[g.Run()].hold && w.core.checkpoints.Uploading(g) })
	gpus := keepers[1].node.gpus()
	gpus[3].Healthy = false
	gpus[3].Failed = true
	gpus[3].Reason = "XID 79"
	w.send(msg.Inventory{GPUs: gpus})
	w.send(msg.CancelRequest{ID: high, Reply: 900})
	w.tickFor(2 * time.Second)
	if g.Failures() != 1 || w.state(id) == gang.Running {
		t.Errorf("the gang is %s after %d failures: %s", w.state(id), g.Failures(), g.Why())
	}
}

// A gang's checkpoints are deleted once the blob store is reachable again, without a failover.
func TestCheckpointDeletion_IsRetried(t *testing.T) {
	w := readyWorld(t, 92, 1, 1)
	spec := checkpointedSpec("production", 8, 8)
	spec.Checkpoint.Retain = new(time.Duration)
	id, _ := w.startGang(1, spec)
	w.until(1, "a checkpoint", func() bool { return len(w.core.gangs.Get(id).SavedCheckpoints()) > 0 })
	w.storeDown = true
	w.send(msg.CancelRequest{ID: id, Reply: 900})
	w.until(1, "a call that fails", func() bool { return w.state(id) == gang.Cancelled && w.counts["msg.SavedDropped"] > 0 })
	w.storeDown = false
	w.tickFor(2 * deleteBackoff)
	w.until(1, "the gang's checkpoints are gone", func() bool { return len(w.saved) == 0 && !w.core.gangs.Get(id).HasCheckpointData() })
}

// A runner that cannot resume at another size keeps its progress. Its gang waits for the old size, and is not resized again.
func TestElasticGang_KeepsProgressIfRunnerCannotResize(t *testing.T) {
	w := readyWorld(t, 93, 2, 2)
	w.runSteps = 40
	w.fixedSizeResume = true
	id, _ := w.startGang(2, elasticSpec("background"))
	g := w.core.gangs.Get(id)
	w.awaitStep(id, 5)
	w.now = w.now.Add(time.Second)
	high := w.submit(tierSpec("interactive", 8, 8))
	for range 6 {
		w.until(2, "the preemptor's success", func() bool { return w.state(high) == gang.Succeeded })
		high = w.submit(tierSpec("interactive", 8, 8))
	}
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	if w.counts["refused its size"] != 1 {
		t.Errorf("the gang's runner refused another size %d times, in %d attempts", w.counts["refused its size"], g.Attempt())
	}
	for _, a := range g.Attempts()[1:] {
		if a.SavedStep < 5 {
			t.Errorf("after attempt %d only step %d was saved", a.N, a.SavedStep)
		}
	}
}

// A gang that could grow but cannot save keeps running, and grows once it can save.
func TestElasticGang_GrowsOnlyAfterSaving(t *testing.T) {
	w := readyWorld(t, 94, 2, 2)
	w.runSteps = 100_000
	other, _ := w.startGang(2, tierSpec("production", 8, 8))
	id, _ := w.startGang(2, elasticSpec("production"))
	g := w.core.gangs.Get(id)
	w.awaitStep(id, 3)
	w.storeDown = true
	w.send(msg.CancelRequest{ID: other, Reply: 900})
	w.until(2, "the gang saves in order to grow", func() bool { return w.core.checkpoints.InGrace(g) })
	for range 2 * gang.DefaultStallTimeout / time.Second {
		w.now = w.now.Add(time.Second)
		w.send(msg.Tick{})
		for range 20 {
			w.advance(2)
		}
	}
	if g.Attempt() != 1 || w.state(id) != gang.Running {
		t.Fatalf("the gang is %s in attempt %d: %s", w.state(id), g.Attempt(), g.Why())
	}
	done := g.Progress().Step
	w.storeDown = false
	w.until(2, "the gang has grown", func() bool { return g.Members().GPUs() == 16 && w.state(id) == gang.Running })
	if g.ResumeCheckpoint() == nil || g.ResumeCheckpoint().Step < done {
		t.Errorf("the gang had done %d steps, and resumes from %+v", done, g.ResumeCheckpoint())
	}
}

// A keeper whose stream is broken misses the save order, and receives it when it reconnects.
func TestSaveOrder_IsResentAfterReconnect(t *testing.T) {
	w := readyWorld(t, 95, 2, 2)
	w.runSteps = 100_000
	id, keepers := w.startGang(2, checkpointedSpec("production", 16, 8))
	g := w.core.gangs.Get(id)
	k := keepers[1]
	w.awaitStep(id, 2)
	w.until(2, "no save is in progress", func() bool { return w.saving[g.Run()].step == 0 })
	k.disconnected = true
	w.send(msg.KeeperGone{Keeper: k.id()})
	w.until(2, "a save is ordered", func() bool { return w.saving[g.Run()].step != 0 })
	startTime := w.now
	k.disconnected = false
	w.reconnect(k)
	w.until(2, "a checkpoint", func() bool {
		return len(g.SavedCheckpoints()) > 0 && g.SavedCheckpoints()[0].At > startTime.UnixMilli()
	})
	if took := w.now.Sub(startTime); took > gang.DefaultStallTimeout/2 {
		t.Errorf("the checkpoint took %s after the reconnect", took)
	}
}

// After a failover, scheduling waits until the idle lanes have reconnected, so that a queued gang can reuse a warm runner.
func TestFailover_KeepsIdleLanes(t *testing.T) {
	w := warmWorld(t, 96, 1, 1)
	first := w.submit(simSpec(8, 8))
	w.until(1, "success", func() bool { return w.state(first) == gang.Succeeded })
	next := w.submit(simSpec(4, 4)) // the last gang will reuse its lane
	w.until(1, "success", func() bool { return w.state(next) == gang.Succeeded })
	lane := w.core.gangs.Get(next).Members()[0].Lane
	w.restart(1)
	w.send(msg.Tick{}) // before any reports have arrived

	for _, source := range []string{"nomad", "device node-0", "driver node-0"} { // these arrive before the keeper's
		for _, in := range w.inbox[source] {
			w.send(in)
		}
		delete(w.inbox, source)
	}
	w.until(1, "the leader schedules", func() bool { return w.core.step.Deciding() })
	last := w.submit(simSpec(4, 4))
	w.until(1, "the last gang's success", func() bool { return w.state(last) == gang.Succeeded })
	if m := w.core.gangs.Get(last).Members()[0]; m.Lane != lane {
		t.Errorf("lane %s was idle, but the gang ran in %s", lane, m.Lane)
	}
}

// A checkpoint does not trigger a scheduling round before the next tick, because checkpoints are the most frequent event.
func TestCheckpoint_TriggersNoRoundBeforeNextTick(t *testing.T) {
	w := readyWorld(t, 97, 1, 1)
	w.runSteps = 40
	g := w.core.gangs.Get(w.submit(checkpointedSpec("production", 8, 8)))
	w.until(1, "a checkpoint that is being committed", func() bool { return w.saving[g.Run()].commit != nil })
	var events []scheduler.Event
	w.onRound = func(ev scheduler.Event) { events = append(events, ev) }
	w.send(msg.KeeperCommitted{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Step: w.saving[g.Run()].step})
	if len(events) > 0 {
		t.Errorf("the engine decided on %+v", events)
	}
	w.send(msg.Tick{})
	if len(events) != 1 {
		t.Errorf("at the next tick the engine decided on %+v", events)
	}
}
