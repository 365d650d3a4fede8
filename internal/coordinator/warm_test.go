package coordinator

import (
	"math"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

const testLoad = 12 * time.Second

// modelWorld returns a world that keeps lanes warm for a minute, with the given models configured.
func modelWorld(t *testing.T, nodes int, models ...scheduler.Model) *world {
	w := newWorld(t, 90, nodes, 2)
	w.laneIdle = time.Minute
	w.models = models
	w.failOver()
	return w
}

// failOver starts a new term, and waits until the new leader schedules.
func (w *world) failOver() {
	w.restart(2)
	w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
}

// startCold runs a gang of one member whose lane loads for testLoad.
func (w *world) startCold(spec gang.Spec) gang.ID {
	id := w.submit(spec)
	w.until(2, "admission", func() bool { return w.core.gangs.Get(id).Times().Admitted != 0 })
	w.tickFor(testLoad)
	w.await(id, gang.Running)
	return id
}

func (w *world) await(id gang.ID, state gang.State) {
	w.t.Helper()
	w.until(2, string(state), func() bool { return w.state(id) == state })
}

// isAbout reports whether got matches want, allowing for the world's random message delays.
func isAbout(got, want time.Duration) bool { return got >= want && got <= want+2*time.Second }

func TestLearnedTimes_SurviveFailover(t *testing.T) {
	w := modelWorld(t, 2)
	w.await(w.startCold(simSpec(8, 8)), gang.Succeeded)
	for range 2 {
		id, _ := w.startGang(2, simSpec(8, 8))
		w.tickFor(5 * time.Second)
		w.await(id, gang.Succeeded)
	}
	w.runSteps = 1000
	busy, _ := w.startGang(2, simSpec(8, 8))
	for _, leader := range []string{"first", "second"} {
		o := w.core.View().Explain(busy)
		if run := time.Duration(o.Ends-o.Times.Started) * time.Millisecond; !isAbout(run, 5*time.Second) || o.Spec.Estimate != 0 {
			t.Errorf("%s leader: expected run time %s, declared estimate %s", leader, run, o.Spec.Estimate)
		}
		// A node is free, but the busy lane will be ready sooner.
		next := w.submit(simSpec(8, 8))
		reason, _, _ := w.core.engine.Explainer(w.now).Reason(next)
		if w.core.View().Gang(next).Code != client.WaitWarmLane || !isAbout(time.Duration(reason.SavesMillis)*time.Millisecond, testLoad) {
			t.Errorf("%s leader: the next gang is %s: %+v", leader, w.state(next), reason)
		}
		w.send(msg.CancelRequest{ID: next, Reply: len(w.answers) + 1})
		w.failOver()
	}
}

func TestLearnedTimes_ApplyToGangsAlreadyQueued(t *testing.T) {
	w := modelWorld(t, 1)
	var last gang.ID
	for range 10 {
		last = w.submit(simSpec(8, 8))
	}
	w.await(last, gang.Running)
	o := w.core.View().Explain(last)
	if run := time.Duration(o.Ends-o.Times.Started) * time.Millisecond; !isAbout(run, time.Second) || len(w.manifest) < 8 {
		t.Errorf("expected run time %s, after %d other gangs", run, len(w.manifest))
	}
}

func TestConfiguredLoad_TakesPrecedence(t *testing.T) {
	w := modelWorld(t, 1, scheduler.Model{Name: "ddim", Load: time.Minute})
	w.startCold(simSpec(8, 8))
	if w.core.engine.Load("ddim") != time.Minute {
		t.Errorf("load is %s", w.core.engine.Load("ddim"))
	}
}

func TestOrdinaryPrograms_HaveNoLoadTime(t *testing.T) {
	w := modelWorld(t, 1)
	w.noProtocol = true
	w.startCold(simSpec(8, 8))
	if w.core.engine.Load("ddim") != 0 {
		t.Errorf("load is %s", w.core.engine.Load("ddim"))
	}
}

func TestCheckpointTimes_AreLearned(t *testing.T) {
	w := modelWorld(t, 1)
	w.runSteps = 1000
	id, _ := w.startGang(2, checkpointedSpec("background", 8, 8))
	g := w.core.gangs.Get(id)
	learned := func() *gang.Checkpoint {
		spec := *g.Spec()
		spec.Checkpoint = new(gang.Checkpoint)
		return w.core.estimator.WithEstimates(&spec).Checkpoint
	}
	w.until(2, "a commit", func() bool { return w.saving[g.Run()].commit != nil })
	w.tickFor(3 * time.Second)
	w.until(2, "a checkpoint", func() bool { return g.NewestCheckpoint() != nil })
	if cost := learned().Cost; !isAbout(cost, 3*time.Second) {
		t.Errorf("cost is %s", cost)
	}
	w.submit(simSpec(8, 8))
	w.until(2, "the next attempt", func() bool { return g.Attempt() == 2 && g.Times().Ready != 0 })
	w.tickFor(7 * time.Second)
	w.until(2, "a step", func() bool { return g.FastestStep() > 0 })
	w.failOver()
	if !isAbout(learned().Restore, 7*time.Second) {
		t.Errorf("restore time is %s", learned().Restore)
	}
}

func TestMinWarm_LanesOutliveLaneIdle(t *testing.T) {
	w := modelWorld(t, 3, scheduler.Model{Name: "ddim", MinWarm: 2})
	w.await(w.submit(simSpec(24, 8)), gang.Succeeded)
	for range 2 {
		end := w.now.Add(2 * w.laneIdle)
		w.until(2, "lane_idle", func() bool { return w.now.After(end) })
		if len(w.keepers) != 2 {
			t.Fatalf("%d lanes are open, want 2", len(w.keepers))
		}
		w.failOver()
		if w.core.View().Models()["ddim"].Lanes != 2 {
			t.Errorf("models: %+v", w.core.View().Models())
		}
	}
	other := simSpec(24, 8)
	other.Model = "other"
	w.await(w.submit(other), gang.Succeeded) // warm lanes block no other gang
	w.until(2, "no lane is left", func() bool { return len(w.keepers) == 0 })
}

func TestHardPreemption_KeepsTheLaneWarm(t *testing.T) {
	w := modelWorld(t, 1)
	spec := simSpec(8, 8)
	spec.Tier = "background"
	victim := w.startCold(spec)
	w.until(2, "a step", func() bool { return w.core.gangs.Get(victim).FastestStep() > 0 })
	w.tickFor(10 * time.Second)
	urgent, _ := w.startGang(2, simSpec(8, 8))
	w.tickFor(22 * time.Second)
	w.await(victim, gang.Succeeded)
	stopped := w.core.gangs.Get(victim).Attempts()[0]
	next := w.core.gangs.Get(urgent).Attempts()[0]
	if stopped.Mode != string(scheduler.Hard) || stopped.Allocation(0) != next.Allocation(0) {
		t.Errorf("victim %+v, preemptor %+v", stopped, next)
	}

	// 12 s of loading and 10 s of lost work, against 22 s of useful work.
	s := w.core.View().Shares()
	if math.Abs(s.Goodput-0.5) > 0.05 {
		t.Errorf("goodput is %.2f, want 0.5", s.Goodput)
	}
	if b := s.Tiers[2]; b.Attempts != 2 || b.WarmAttempts != 1 || !isAbout(time.Duration(b.FirstStepMillis)*time.Millisecond, testLoad) {
		t.Errorf("background tier: %+v", b)
	}
}
