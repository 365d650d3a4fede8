package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// lastEvent returns the engine's latest event of a type.
func lastEvent[E scheduler.Event](w *world) (last E) {
	w.send(msg.Tick{})
	for _, ev := range w.events {
		all, _ := ev.(scheduler.Together)
		for _, ev := range slices.Concat(all, scheduler.Together{ev}) {
			if match, ok := ev.(E); ok {
				last = match
			}
		}
	}
	return last
}

// saveAfter completes the current save order after d.
func (w *barrierWorld) saveAfter(d time.Duration) {
	w.reportStatus(0, msg.KeeperSaveStatus{Signalled: true, Waiting: "writing"})
	w.reportStatus(1, msg.KeeperSaveStatus{Signalled: true})
	w.runFor(d)
	w.reportStatus(0, msg.KeeperSaveStatus{Signalled: true, Written: true})
}

func TestSaveCost_SurvivesAFailover(t *testing.T) {
	w := newBarrierWorld(t, 0, 0)
	w.saveAfter(30 * time.Second)
	before := lastEvent[scheduler.Saved](w.world)
	w.events = nil
	w.restart(1)
	w.flush() // the new leader lists the checkpoints
	after := lastEvent[scheduler.Saved](w.world)
	if before.Cost.Truncate(10*time.Second) != 30*time.Second || after.Cost != before.Cost || (after.Done-before.Done).Abs() > time.Second {
		t.Errorf("a save of 30s was reported as %+v, and then as %+v", before, after)
	}
}

func TestSaveCost_OfAProgramWithoutAHandler(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	w.saveUnprompted(0)
	if got := lastEvent[scheduler.Saved](w.world); got.ID != "" {
		t.Errorf("the files written at startup were reported as %+v", got)
	}
	w.reportStatus(0, noHandler)
	w.reportStatus(1, noHandler)
	w.runFor(2 * time.Minute)
	w.saveUnprompted(0)
	if got := lastEvent[scheduler.Saved](w.world); got.Cost.Round(time.Minute) != time.Minute {
		t.Errorf("got %+v, want a cost of half the interval", got)
	}
}

func TestEstimate_IgnoresADefaultMaxRun(t *testing.T) {
	w := readyWorld(t, 30, 1, 1)
	spec := simSpec(8, 8)
	for isDefault, want := range map[bool]time.Duration{false: time.Hour, true: 0} {
		spec.MaxRun = time.Hour
		spec.DefaultMaxRun = isDefault
		if got := w.core.estimator.WithEstimates(&spec).ExpectedRun(); got != want || spec.MaxRun != time.Hour {
			t.Errorf("default %t: expected run %v, limit %v", isDefault, got, spec.MaxRun)
		}
	}
}
