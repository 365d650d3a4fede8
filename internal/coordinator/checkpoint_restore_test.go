package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// failedWithCheckpoints returns a gang of two members that saved twice and then failed.
func (w *world) failedWithCheckpoints() *entry {
	w.t.Helper()
	w.runSteps = 30
	g := w.core.gangs.get(w.submit(saver("production", 16, 8)))
	w.until(2, "two checkpoints", func() bool { return len(g.rec.Saved) == gang.MaxSaved })
	w.tell(KeeperError{Keeper: g.lanes[0].keeper(), Run: g.run(), Class: "internal"})
	w.until(2, "failure", func() bool { return g.rec.State == gang.Failed && g.rec.Unlisted == 0 })
	return g
}

func resuming(from gang.ID) gang.Spec {
	spec := saver("production", 16, 8)
	spec.Checkpoint.ResumeFrom = from
	return spec
}

// downloading returns a gang whose members are all downloading an inherited checkpoint.
func (w *world) downloading() *entry {
	w.t.Helper()
	w.slowPrefetch = true
	g := w.core.gangs.get(w.submit(resuming(w.failedWithCheckpoints().rec.ID)))
	w.awaitPrefetch(g)
	return g
}

func (w *world) awaitPrefetch(g *entry) {
	w.t.Helper()
	w.until(2, "parallel downloads", func() bool {
		return g.rec.State == gang.Launching && g.lanes[0].prefetching() && g.lanes[1].prefetching()
	})
}

// elapse advances the clock in ticks, repeating the given inputs. No keeper acts meanwhile.
func (w *world) elapse(d time.Duration, repeat ...Input) {
	for end := w.now.Add(d); w.now.Before(end); {
		w.now = w.now.Add(4 * time.Second)
		for _, in := range append(repeat, Tick{}) {
			w.tell(in)
		}
	}
}

func TestRestoreDeadlineFollowsProgress(t *testing.T) {
	w := ready(t, 1, 2, 2)
	g := w.downloading()
	w.tell(KeeperPrefetched{Keeper: g.lanes[0].keeper(), Run: g.run()})
	w.elapse(20*time.Minute, KeeperCheckpointProgress{g.lanes[1].keeper(), g.run()})
	if g.rec.State != gang.Launching || w.counts["resumed"] != 0 {
		t.Fatalf("gang is %s with %d members started: %s", g.rec.State, w.counts["resumed"], g.rec.Why)
	}
	w.tell(KeeperPrefetched{Keeper: g.lanes[1].keeper(), Run: g.run()})
	w.until(2, "success", func() bool { return g.rec.State == gang.Succeeded })
	if g.rec.Attempt != 1 || w.counts["resumed"] != 2 {
		t.Errorf("%d attempts, %d members resumed", g.rec.Attempt, w.counts["resumed"])
	}
}

func TestStalledRestoreKeepsCheckpoints(t *testing.T) {
	w := ready(t, 2, 2, 2)
	g := w.downloading()
	w.elapse(gang.DefaultStallTimeout + time.Second)
	if r := g.rec; r.Failures != 1 || len(r.Avoid) != 0 || len(r.Saved) != gang.MaxSaved || !mentions(r.CheckpointError, "stall_timeout") {
		t.Errorf("record = %+v", r)
	}
}

func TestEachDamagedCheckpointIsTriedOnce(t *testing.T) {
	w := ready(t, 3, 2, 2)
	g := w.downloading()
	w.verifyErr = ErrCheckpointDamaged
	for _, want := range g.rec.Saved {
		if w.awaitPrefetch(g); *g.resumed != want {
			t.Fatalf("resuming from %+v, want %+v", g.resumed, want)
		}
		run := g.run()
		for _, l := range g.lanes {
			w.tell(KeeperPrefetched{Keeper: l.keeper(), Run: run, Err: "bad sum", Unusable: true, Damaged: true})
		}
	}
	w.until(2, "failure", func() bool { return g.rec.State == gang.Failed && !g.rec.Saves })
	if r := g.rec; r.Attempt != gang.MaxSaved+1 || r.Failures != 0 || !mentions(r.CheckpointError, "bad sum") || len(w.saved[g.resumeFrom()]) != gang.MaxSaved {
		t.Errorf("record = %+v; stored: %v", r, w.saved)
	}
}

func TestSaveDeadlineFollowsProgress(t *testing.T) {
	w := ready(t, 4, 1, 1)
	w.runSteps = 30
	g := w.core.gangs.get(w.submit(saver("production", 8, 8)))
	w.until(1, "a save", func() bool { return g.saving != nil })
	save := g.saving
	w.elapse(30*time.Minute, KeeperCheckpointProgress{g.lanes[0].keeper(), g.run()})
	if g.saving != save || g.rec.State != gang.Running {
		t.Fatalf("a progressing save was abandoned: %+v", g.rec)
	}
	w.elapse(gang.DefaultStallTimeout + time.Second)
	if g.saving == save || g.rec.State != gang.Running || !mentions(g.rec.CheckpointError, "stall_timeout") {
		t.Fatalf("after a stall: %+v", g.rec)
	}
	w.until(1, "a save that clears the error", func() bool { return g.rec.CheckpointError == "" })
}

func TestGangWithoutProtocolIsNeverHung(t *testing.T) {
	w := ready(t, 5, 1, 1)
	w.mute = true
	id, _ := w.running(1, saver("production", 8, 8))
	if w.elapse(time.Hour); w.state(id) != gang.Running {
		t.Errorf("gang is %s: %s", w.state(id), w.core.gangs.get(id).rec.Why)
	}
}

// An older keeper would take a list of files for a corrupt checkpoint, and the gang would lose it.
func TestFileCheckpointNeedsACapableKeeper(t *testing.T) {
	for _, withoutProtocol := range []bool{false, true} {
		w := ready(t, 6, 1, 1)
		w.mute, w.runSteps = withoutProtocol, 1000
		spec := saver("production", 8, 8)
		spec.Checkpoint.Every = time.Second
		g := w.core.gangs.get(w.submit(spec))
		w.until(1, "a checkpoint", func() bool { return len(g.rec.Saved) > 0 })
		g.resume()
		if lacks := new(lane).lacks(g); lacks.Has(gang.CapabilityFileCheckpoints) != withoutProtocol {
			t.Errorf("without protocol: %t; an older keeper lacks %v", withoutProtocol, lacks)
		}
	}
}
