package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestTimers_HealthyGangIsNotCheckedOnEveryTick(t *testing.T) {
	w, ids := pacedWorld(t, "production", "production")
	w.runSteps = 1_000_000
	expectAsleep := func(what string) {
		t.Helper()
		w.core.Step(w.now, msg.Tick{})
		if w.core.step.Gangs.Awake(ids[1]) || w.core.step.Lanes.Awake(w.core.gangs.Get(ids[1]).Lanes()[0].ID()) {
			t.Errorf("a gang that %s is checked on every tick", what)
		}
	}
	expectAsleep("waits for its turn in Nomad")
	w.until(2, "the gang runs", func() bool { return w.state(ids[1]) == gang.Running })
	expectAsleep("runs")
}

func TestAuditTimers_FindsAMissedDeadline(t *testing.T) {
	w, ids := pacedWorld(t, "production")
	w.core.cfg.AuditTimers = true
	later := w.now.Add(time.Hour) // past the ready timeout
	w.core.step.Gangs.Set(ids[0], later.Add(time.Second))
	w.core.step.Lanes.Set(w.core.lanes.All()[0].ID(), later.Add(time.Second))
	for _, a := range w.core.Step(later, msg.Tick{}).Actions {
		if _, found := a.(msg.Fault); found {
			return
		}
	}
	t.Error("no fault was reported")
}
