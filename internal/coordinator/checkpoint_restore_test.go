package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// failGangWithCheckpoints runs a gang of two members that saves twice and then fails, and returns it.
func (w *world) failGangWithCheckpoints() *gangs.Gang {
	w.t.Helper()
	w.runSteps = 30
	g := w.core.gangs.Get(w.submit(checkpointedSpec("production", 16, 8)))
	w.until(2, "two checkpoints", func() bool { return len(g.SavedCheckpoints()) == gang.MaxSaved })
	w.send(msg.KeeperError{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Class: "internal"})
	w.until(2, "failure", func() bool { return g.State() == gang.Failed && g.UnlistedAttempt() == 0 })
	return g
}

func resumeSpec(from gang.ID) gang.Spec {
	spec := checkpointedSpec("production", 16, 8)
	spec.Checkpoint.ResumeFrom = from
	return spec
}

// startDownloadingGang returns a gang whose members are all downloading the checkpoint of an earlier gang.
func (w *world) startDownloadingGang() *gangs.Gang {
	w.t.Helper()
	w.slowPrefetch = true
	g := w.core.gangs.Get(w.submit(resumeSpec(w.failGangWithCheckpoints().ID())))
	w.awaitPrefetch(g)
	return g
}

func (w *world) awaitPrefetch(g *gangs.Gang) {
	w.t.Helper()
	w.until(2, "parallel downloads", func() bool {
		return g.State() == gang.Launching && g.Lanes()[0].Prefetching() && g.Lanes()[1].Prefetching()
	})
}

// elapse advances the clock by d in ticks of 4 s, and sends the repeat inputs before each tick. No keeper acts meanwhile.
func (w *world) elapse(d time.Duration, repeat ...msg.Input) {
	for end := w.now.Add(d); w.now.Before(end); {
		w.now = w.now.Add(4 * time.Second)
		for _, in := range append(repeat, msg.Tick{}) {
			w.send(in)
		}
	}
}

func TestRestore_ProgressExtendsTheDeadline(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	g := w.startDownloadingGang()
	w.send(msg.KeeperPrefetched{Keeper: g.Lanes()[0].Keeper(), Run: g.Run()})
	w.elapse(20*time.Minute, msg.KeeperCheckpointProgress{Keeper: g.Lanes()[1].Keeper(), Run: g.Run()})
	if g.State() != gang.Launching || w.counts["resumed"] != 0 {
		t.Fatalf("gang is %s with %d members started: %s", g.State(), w.counts["resumed"], g.Why())
	}
	w.send(msg.KeeperPrefetched{Keeper: g.Lanes()[1].Keeper(), Run: g.Run()})
	w.until(2, "success", func() bool { return g.State() == gang.Succeeded })
	if g.Attempt() != 1 || w.counts["resumed"] != 2 {
		t.Errorf("%d attempts, %d members resumed", g.Attempt(), w.counts["resumed"])
	}
}

func TestStalledRestore_KeepsCheckpoints(t *testing.T) {
	w := readyWorld(t, 2, 2, 2)
	g := w.startDownloadingGang()
	w.elapse(gang.DefaultStallTimeout + time.Second)
	if r := g.Record(); r.Failures != 1 || len(r.Avoid) != 0 || len(r.Saved) != gang.MaxSaved || !mentions(r.CheckpointError, "stall_timeout") {
		t.Errorf("record = %+v", r)
	}
}

func TestRestore_TriesEachDamagedCheckpointOnce(t *testing.T) {
	w := readyWorld(t, 3, 2, 2)
	g := w.startDownloadingGang()
	w.verifyErr = msg.ErrCheckpointDamaged
	for _, want := range g.SavedCheckpoints() {
		w.awaitPrefetch(g)
		if *g.ResumeCheckpoint() != want {
			t.Fatalf("resuming from %+v, want %+v", g.ResumeCheckpoint(), want)
		}
		run := g.Run()
		for _, l := range g.Lanes() {
			w.send(msg.KeeperPrefetched{Keeper: l.Keeper(), Run: run, Err: "bad sum", CheckpointUnusable: true, CheckpointDamaged: true})
		}
	}
	w.until(2, "failure", func() bool { return g.State() == gang.Failed })
	if r := g.Record(); r.Attempt != gang.MaxSaved+1 || r.Failures != 0 || !mentions(r.CheckpointError, "bad sum") || len(w.saved[g.ResumeFrom()]) != gang.MaxSaved {
		t.Errorf("record = %+v; stored: %v", r, w.saved)
	}
}

func TestSave_ProgressExtendsTheDeadline(t *testing.T) {
	w := readyWorld(t, 4, 1, 1)
	w.runSteps = 30
	g := w.core.gangs.Get(w.submit(checkpointedSpec("production", 8, 8)))
	w.until(1, "a save", func() bool { return w.saving[g.Run()].step != 0 })
	orders := w.counts["msg.SaveRun"]
	w.elapse(30*time.Minute, msg.KeeperCheckpointProgress{Keeper: g.Lanes()[0].Keeper(), Run: g.Run()})
	if w.counts["msg.SaveRun"] != orders || g.CheckpointError() != "" || g.State() != gang.Running {
		t.Fatalf("a progressing save was abandoned: %+v", g.Record())
	}
	w.elapse(gang.DefaultStallTimeout + time.Second)
	if g.State() != gang.Running || !mentions(g.CheckpointError(), "stall_timeout") {
		t.Fatalf("after a stall: %+v", g.Record())
	}
	w.elapse(saveBackoff)
	if w.counts["msg.SaveRun"] == orders {
		t.Fatal("the stalled save was not replaced")
	}
	w.until(1, "a save that clears the error", func() bool { return g.CheckpointError() == "" })
}

func TestHang_IsNotDetectedWithoutProtocol(t *testing.T) {
	w := readyWorld(t, 5, 1, 1)
	w.noProtocol = true
	id, _ := w.startGang(1, checkpointedSpec("production", 8, 8))
	w.elapse(time.Hour)
	if w.state(id) != gang.Running {
		t.Errorf("gang is %s: %s", w.state(id), w.core.gangs.Get(id).Why())
	}
}
