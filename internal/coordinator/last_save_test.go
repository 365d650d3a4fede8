package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func TestRunner_SavesAtMaxRun(t *testing.T) {
	w := readyWorld(t, 46, 1, 1)
	w.runSteps = 1_000_000
	spec := checkpointedSpec("background", 8, 8)
	spec.Checkpoint.Every = time.Hour
	spec.MaxRun = time.Hour
	g := w.core.gangs.Get(w.submit(spec))
	w.awaitStep(g.ID(), 30)
	g.Spec().MaxRun = g.RanFor(w.core.step.Now())
	w.until(2, "failure", func() bool { return g.State() == gang.Failed })
	if s := g.NewestCheckpoint(); s == nil || s.Step < 30 {
		t.Errorf("retained %+v", s)
	}
}

func TestMaxRun_LetsAPreemptedGangFinishItsSave(t *testing.T) {
	w := newBarrierWorld(t, time.Second, 0)
	g := w.currentGang()
	w.submit(tierSpec("interactive", 8, 8))
	g.Spec().MaxRun = g.RanFor(w.core.step.Now())
	w.runFor(time.Second)
	w.reportStatus(0, msg.KeeperSaveStatus{Written: true})
	w.reportStatus(1, msg.KeeperSaveStatus{})
	w.until(2, "failure", func() bool { return g.State() == gang.Failed })
	if len(g.SavedCheckpoints()) != 1 {
		t.Errorf("checkpoints: %v", g.SavedCheckpoints())
	}
}

func TestSaveAtMaxRun_DoesNotDelayAPreemptor(t *testing.T) {
	w := readyWorld(t, 47, 1, 1)
	w.runSteps = 1_000_000
	w.onSave = func(*simKeeper, msg.SaveRun) {}
	spec := checkpointedSpec("background", 8, 8)
	spec.MaxRun = 5 * time.Second
	spec.Checkpoint.Cost = time.Hour
	g := w.core.gangs.Get(w.submit(spec))
	w.until(1, "max_run", func() bool { return w.core.checkpoints.SavingAtMaxRun(g) })
	w.transition(func() {
		w.core.checkpoints.SaveAndStop(g, scheduler.Stop{Cause: scheduler.Spot, By: w.now.Add(10 * time.Second)})
	})
	w.tickFor(9 * time.Second)
	w.wantRunning(g.ID())
	w.tickFor(time.Second)
	if g.TargetState() != gang.Failed || !mentions(g.Why(), "max_run") {
		t.Errorf("at the preemptor's deadline the gang is %s: %s", g.State(), g.Why())
	}
}

func TestMaxRun_AllowsForAMeasuredSave(t *testing.T) {
	for takes, saved := range map[time.Duration]bool{20 * time.Second: true, time.Minute: false} {
		w := newBarrierWorld(t, 2*time.Minute, 3*time.Minute)
		w.saveAfter(20 * time.Second)
		w.until(2, "max_run", func() bool { return w.order.Urgent })
		w.saveAfter(takes)
		if g := w.currentGang(); (g.NewestCheckpoint().Step == w.order.Step) != saved || mentions(g.CheckpointError(), "checkpoint.cost") == saved {
			t.Errorf("after a save of %v it has %v: %s", takes, g.SavedCheckpoints(), g.CheckpointError())
		}
	}
}
