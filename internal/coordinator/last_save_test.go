package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func TestRunnerSavesAtMaxRun(t *testing.T) {
	w := ready(t, 46, 1, 1)
	w.runSteps = 1_000_000
	spec := saver("background", 8, 8)
	spec.Checkpoint.Every, spec.MaxRun = time.Hour, time.Hour
	g := w.core.gangs.get(w.submit(spec))
	w.steps(g.rec.ID, 30)
	g.spec.MaxRun = w.core.ranFor(g)
	w.until(2, "failure", func() bool { return g.rec.State == gang.Failed })
	if s := g.rec.Newest(); s == nil || s.Step < 30 || g.rec.RetainedUntil == 0 {
		t.Errorf("retained %+v until %d", s, g.rec.RetainedUntil)
	}
}

func TestMaxRunLetsAPreemptedGangFinishItsSave(t *testing.T) {
	w := newBarrierWorld(t, time.Second, 0)
	g := w.entry()
	w.submit(tiered("interactive", 8, 8))
	g.spec.MaxRun = w.core.ranFor(g)
	w.runFor(time.Second)
	w.status(0, KeeperSaveStatus{Written: true})
	w.status(1, KeeperSaveStatus{})
	w.until(2, "failure", func() bool { return g.rec.State == gang.Failed })
	if len(g.rec.Saved) != 1 {
		t.Errorf("checkpoints: %v", g.rec.Saved)
	}
}

func TestSaveAtMaxRunDoesNotDelayAPreemptor(t *testing.T) {
	g := &entry{}
	deadline := time.Unix(10, 0)
	g.grace = &grace{kind: graceMaxRun, by: deadline.Add(time.Hour)}
	ready(t, 47, 1, 1).core.saveAndStop(g, scheduler.Stop{Cause: scheduler.Spot, By: deadline})
	if !g.grace.is(graceMaxRun) || !g.grace.by.Equal(deadline) {
		t.Errorf("grace: %+v", g.grace)
	}
}
