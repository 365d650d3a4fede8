package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// preemptAfter lets a gang that fills the cluster run for a time, and then preempts it with another tenant's gang.
func (w *world) preemptAfter(id gang.ID, ran time.Duration) (preemptor gang.ID) {
	w.t.Helper()
	w.await(id, gang.Running)
	w.now = w.now.Add(ran)
	return w.preempt(id, "other")
}

// preempt submits an interactive gang of the tenant, and returns once that gang has preempted the given one.
func (w *world) preempt(id gang.ID, tenant string) (preemptor gang.ID) {
	w.t.Helper()
	urgent := tierSpec("interactive", 16, 8)
	urgent.Tenant = tenant
	preemptor = w.submit(urgent)
	w.await(id, gang.Queued)
	return preemptor
}

// forcePreemption stops a gang immediately for another tenant's interactive gang, whatever the engine would decide.
func (w *world) forcePreemption(id gang.ID, mode scheduler.Mode) {
	w.t.Helper()
	urgent := tierSpec("interactive", 16, 8)
	urgent.Tenant = "other"
	stop := scheduler.Stop{ID: id, Cause: scheduler.Preempted, For: w.submit(urgent)}
	w.transition(func() { w.core.stopper.Preempt(w.core.gangs.Get(id), stop, mode) })
}

func (w *world) preemptionWarning(id gang.ID) string {
	return w.core.View().Gang(id).PreemptionWarning
}

func TestPreemptionWarning_FollowsOnlyTheFirstLargeLoss(t *testing.T) {
	w := readyWorld(t, 30, 2, 2)
	w.runSteps = 30
	id := w.submit(tierSpec("background", 16, 8))
	w.preemptAfter(id, 14*time.Minute)
	if got := w.preemptionWarning(id); got != "" {
		t.Fatalf("after a loss of 14 minutes: %q", got)
	}

	preemptor := w.preemptAfter(id, 40*time.Minute)
	first := w.preemptionWarning(id)
	t.Log(first)
	if !mentions(first, "attempt 2 lost 40m ", "never finish", "save checkpoints,", "guarantee", "higher tier") {
		t.Errorf("the warning lacks the loss or a remedy: %q", first)
	}
	if mentions(first, "estimate") || mentions(first, string(preemptor)) {
		t.Errorf("the warning mentions the estimate or the preemptor: %q", first)
	}

	w.restart(2)
	w.preemptAfter(id, 3*time.Hour)
	if got := w.preemptionWarning(id); got != first {
		t.Errorf("after a failover and another loss: got %q, want %q", got, first)
	}
}

func TestPreemptionWarning_IsOmittedForAGangThatSaves(t *testing.T) {
	w := readyWorld(t, 30, 2, 2)
	w.runSteps = 30
	id, _ := w.startGang(2, checkpointedSpec("background", 16, 8))
	w.awaitStep(id, 1)
	w.preemptAfter(id, time.Hour)
	if got := w.preemptionWarning(id); got != "" {
		t.Errorf("got %q, want no warning", got)
	}
}

func TestPreemptionWarning_CountsFromTheLastCheckpoint(t *testing.T) {
	for unsaved, want := range map[time.Duration]string{time.Minute: "", 20 * time.Minute: "lost 20m "} {
		w := readyWorld(t, 30, 2, 2)
		w.runSteps = 30
		id, _ := w.startGang(2, checkpointedSpec("background", 16, 8))
		g := w.core.gangs.Get(id)
		w.now = w.now.Add(time.Hour)
		w.until(2, "a checkpoint", func() bool { return g.OwnCheckpoint() != nil })
		w.now = w.now.Add(unsaved)
		w.forcePreemption(id, scheduler.Hard)

		got := w.preemptionWarning(id)
		if want == "" && got != "" {
			t.Errorf("%s after a checkpoint: got %q, want no warning", unsaved, got)
		}
		if want != "" && !mentions(got, want, "faster or more often") {
			t.Errorf("%s after a checkpoint: got %q, want %q and advice on saving", unsaved, got, want)
		}
	}
}

func TestPreemptionWarning_FollowsAGracefulStopOnlyOfAnOrdinaryProgram(t *testing.T) {
	for _, ordinary := range []bool{false, true} {
		w := readyWorld(t, 30, 2, 2)
		w.runSteps = 30
		id, _ := w.startGang(2, checkpointedSpec("background", 16, 8))
		g := w.core.gangs.Get(id)
		w.until(2, "a checkpoint", func() bool { return g.OwnCheckpoint() != nil })
		if ordinary {
			w.transition(func() { w.core.gangs.MarkOrdinaryProgram(g) })
		}
		w.now = w.now.Add(time.Hour)
		w.forcePreemption(id, scheduler.Graceful)
		if got := w.preemptionWarning(id); (got != "") != ordinary {
			t.Errorf("ordinary program %t: got %q", ordinary, got)
		}
	}
}

func TestPreemptionWarning_OmitsAGuaranteeAgainstTheSameTenant(t *testing.T) {
	w := readyWorld(t, 30, 2, 2)
	id, _ := w.startGang(2, tierSpec("background", 16, 8))
	w.now = w.now.Add(time.Hour)
	w.preempt(id, w.core.gangs.Get(id).Tenant())
	if got := w.preemptionWarning(id); !mentions(got, "higher tier") || mentions(got, "guarantee") {
		t.Errorf("got %q, want a higher tier but no guarantee", got)
	}
}

func TestPreemptionWarning_AsksToCorrectAnEstimateThatWasTooShort(t *testing.T) {
	for estimate, want := range map[time.Duration]bool{0: false, 20 * time.Minute: true, 2 * time.Hour: false} {
		w := readyWorld(t, 30, 2, 2)
		spec := tierSpec("interactive", 16, 8)
		spec.Estimate = estimate
		id, _ := w.startGang(2, spec)
		w.now = w.now.Add(time.Hour)
		w.forcePreemption(id, scheduler.Hard)

		got := w.preemptionWarning(id)
		t.Log(got)
		if got == "" || mentions(got, "estimate") != want {
			t.Errorf("estimate %s: got %q, want advice on the estimate: %t", estimate, got, want)
		}
		if mentions(got, "higher tier") {
			t.Errorf("the warning advises a gang in the highest tier to use a higher tier: %q", got)
		}
	}
}
