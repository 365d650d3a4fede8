package coordinator

import (
	"errors"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

var (
	defaultPause = gang.StopOptions{Action: gang.StopPause}
	forcedPause  = gang.StopOptions{Action: gang.StopPause, Force: true}
	savingCancel = gang.StopOptions{Action: gang.StopCancel}
)

func (w *world) requestStop(id gang.ID, o gang.StopOptions) error {
	return w.requestErr(msg.StopRequest{ID: id, StopOptions: o, By: gang.ByTenant, Reply: 901})
}

func (w *world) releaseGang(id gang.ID) error {
	return w.requestErr(msg.HoldRequest{ID: id, By: gang.ByTenant, Reply: 901})
}

func ignoreSave(*simKeeper, msg.SaveRun) {}

// unsavedRunnerWorld returns a world that is filled by one gang at step 30 of 200, whose next periodic save is a day away.
func unsavedRunnerWorld(t *testing.T) (*world, gang.ID) {
	w := readyWorld(t, 48, 2, 2)
	w.runSteps = 200
	spec := checkpointedSpec("background", 16, 8)
	spec.Checkpoint.Every = 24 * time.Hour
	spec.InfraRetries = 0
	id := w.submit(spec)
	w.awaitStep(id, 30)
	return w, id
}

// awaitPaused checks that the first attempt ends without a failure, and that no other begins.
func (w *world) awaitPaused(id gang.ID, saved bool) *gangs.Gang {
	w.t.Helper()
	w.await(id, gang.Queued)
	w.runFor(5 * time.Second)
	g := w.core.gangs.Get(id)
	if r := g.Record(); !r.Held || r.Attempt != 1 || r.Failures != 0 || r.PendingStop.Action != "" || (r.StopError == "") != saved {
		w.t.Fatalf("want the gang paused with saved=%t, got %+v", saved, r)
	}
	return g
}

func TestPause_SavesAndResumes(t *testing.T) {
	for name, disturb := range map[string]func(*world, gang.ID){
		"undisturbed": func(*world, gang.ID) {},
		"repeated":    func(w *world, id gang.ID) { w.must(w.requestStop(id, defaultPause)) },
		"forced":      func(w *world, id gang.ID) { w.must(w.requestStop(id, forcedPause)) },
		"failover":    func(w *world, _ gang.ID) { w.failOver() },
		"preemption":  func(w *world, _ gang.ID) { w.submit(tierSpec("interactive", 8, 8)) },
		"preemption called off": func(w *world, _ gang.ID) {
			w.send(msg.CancelRequest{ID: w.submit(tierSpec("interactive", 8, 8))})
		},
		"failed save": func(w *world, id gang.ID) {
			w.storeDown = true
			w.until(2, "the failure", func() bool { return w.core.gangs.Get(id).CheckpointError() != "" })
			w.storeDown = false
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, id := unsavedRunnerWorld(t)
			w.must(w.requestStop(id, defaultPause))
			w.wantWaitReason(id, client.WaitLastSave, "pause")
			disturb(w, id)
			g := w.awaitPaused(id, true)
			w.must(w.releaseGang(id))
			w.await(id, gang.Succeeded)
			if g.ResumeCheckpoint().Step <= 30 {
				t.Errorf("resumed from %+v", g.ResumeCheckpoint())
			}
		})
	}
}

func TestPause_ReleaseDuringTheSave(t *testing.T) {
	for options, attempts := range map[gang.StopOptions]int{defaultPause: 1, forcedPause: 2} {
		w, id := unsavedRunnerWorld(t)
		w.must(w.requestStop(id, options))
		w.must(w.releaseGang(id))
		w.wantSuccessInAttempt(id, attempts)
	}
}

func TestPause_SuccessComesFirst(t *testing.T) {
	w, id := unsavedRunnerWorld(t)
	w.onSave = ignoreSave
	w.must(w.requestStop(id, defaultPause))
	w.wantSuccessInAttempt(id, 1)
	if r := w.core.gangs.Get(id).Record(); r.Held || r.PendingStop.Action != "" || r.StopError != "" {
		t.Errorf("%+v", r)
	}
	if err := w.requestStop(id, defaultPause); !errors.Is(err, gang.ErrTerminal) {
		t.Errorf("pause after the end: %v", err)
	}
}

func TestPause_LaunchingGangStopsAtOnce(t *testing.T) {
	w := readyWorld(t, 48, 2, 2)
	id := w.submit(simSpec(16, 8))
	w.must(w.requestStop(id, defaultPause))
	w.awaitPaused(id, true)
	w.must(w.releaseGang(id))
	w.wantSuccessInAttempt(id, 2)
}

func TestPause_WithoutCheckpointsNeedsForce(t *testing.T) {
	w := readyWorld(t, 48, 2, 2)
	id, _ := w.startGang(2, simSpec(16, 8))
	if _, refused := errors.AsType[*gang.RefusedError](w.requestStop(id, defaultPause)); !refused || w.core.gangs.Get(id).Held() {
		t.Fatal("the pause was not refused")
	}
	w.must(w.requestStop(id, forcedPause))
	w.awaitPaused(id, false)
}

func TestPause_RefusesAVideo(t *testing.T) {
	w, id := unsavedRunnerWorld(t)
	w.core.gangs.Get(id).Spec().Video = "video_1"
	if _, refused := errors.AsType[*gang.RefusedError](w.requestStop(id, forcedPause)); !refused {
		t.Error("the pause was not refused")
	}
}

func TestPause_ProgramThatNeverSaves(t *testing.T) {
	w := startOrdinaryProgram(t, func(*gang.Spec) {})
	w.await(w.id, gang.Running)
	w.must(w.requestStop(w.id, gang.StopOptions{Action: gang.StopPause, Timeout: 5 * time.Minute}))
	w.runFor(4 * time.Minute)
	if w.order.Urgent {
		t.Error("an unforced pause allows SIGTERM")
	}
	w.failOver()
	w.runFor(61 * time.Second)
	if r := w.currentGang().Record(); r.State != gang.Running || r.Attempt != 1 || r.Held || !mentions(r.StopError, "abandoned") {
		t.Fatalf("after the timeout: %+v", r)
	}
	w.must(w.requestStop(w.id, forcedPause))
	w.awaitPaused(w.id, false)
	if !w.order.Urgent {
		t.Error("a forced pause does not allow SIGTERM")
	}
}

func TestPause_WaitsForAnOwnSaveAfterTheRequest(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	w.runFor(2 * time.Minute)
	w.must(w.requestStop(w.id, defaultPause))
	w.reportStatus(1, noHandler)
	w.saveUnprompted(time.Minute)
	w.reportStatus(0, noHandler)
	w.reportStatus(1, noHandler)
	w.runFor(5 * time.Minute)
	w.wantRunning(w.id)
	w.reportStatus(0, msg.KeeperSaveStatus{Written: true, Unhandled: noHandler.Unhandled})
	if g := w.awaitPaused(w.id, true); len(g.SavedCheckpoints()) != 2 {
		t.Errorf("checkpoints: %+v", g.SavedCheckpoints())
	}
}

func TestPause_WaitsForALongUpload(t *testing.T) {
	for _, options := range []gang.StopOptions{defaultPause, forcedPause} {
		w, id := unsavedRunnerWorld(t)
		g := w.core.gangs.Get(id)
		w.must(w.requestStop(id, options))
		ordered := w.saving[g.Run()].step
		w.elapse(40*time.Minute, msg.KeeperCheckpointProgress{Keeper: g.Lanes()[0].Keeper(), Run: g.Run()})
		w.awaitPaused(id, true)
		if g.NewestCheckpoint().Step != ordered {
			t.Errorf("%+v: ordered step %d, saved %+v", options, ordered, g.NewestCheckpoint())
		}
	}
}

func TestPause_ExtendsNoLimit(t *testing.T) {
	for name, impose := range map[string]func(*world, *gangs.Gang){
		"max_run":    func(w *world, g *gangs.Gang) { g.Spec().MaxRun = g.RanFor(w.now) },
		"preemption": func(w *world, _ *gangs.Gang) { w.submit(tierSpec("interactive", 8, 8)) },
		"budget": func(w *world, _ *gangs.Gang) {
			w.setPolicy(policy.Rules{Defaults: policy.Tenant{Budget: policy.Budget{Period: policy.Month, Limit: policy.Amount{GPUHours: 0.001}}}})
		},
	} {
		for _, options := range []gang.StopOptions{defaultPause, forcedPause} {
			w, id := unsavedRunnerWorld(t)
			g := w.core.gangs.Get(id)
			w.must(w.requestStop(id, options))
			impose(w, g)
			w.elapse(checkpoints.MaxLastSave+time.Minute, msg.KeeperCheckpointProgress{Keeper: g.Lanes()[0].Keeper(), Run: g.Run()})
			if r := g.Record(); r.State == gang.Running || !mentions(r.StopError, "without a last save") {
				t.Errorf("%s, %+v: %s: %q", name, options, r.State, r.StopError)
			}
		}
	}
}

func TestPause_TenantCannotUndoAnOperatorsPause(t *testing.T) {
	w, id := unsavedRunnerWorld(t)
	w.must(w.requestErr(msg.StopRequest{ID: id, StopOptions: defaultPause, By: gang.ByOperator, Reply: 901}))
	for _, err := range []error{w.releaseGang(id), w.requestStop(id, gang.StopOptions{Action: gang.StopPause, Timeout: 1})} {
		if !errors.Is(err, gang.ErrOperatorHold) {
			t.Errorf("a tenant's request: %v", err)
		}
	}
	w.awaitPaused(id, true)
}

func TestPause_ArrayElement(t *testing.T) {
	w := readyWorld(t, 48, 2, 2)
	w.runSteps = 200
	spec := checkpointedSpec("background", 8, 8)
	spec.Array = "0-1%1"
	elements := w.trySubmit(spec).Statuses
	first, second := elements[0].ID, elements[1].ID
	change := func(action gang.ArrayAction) {
		w.must(w.requestErr(msg.ArrayRequest{ID: elements[0].Array.ID, Action: action, Reply: 901}))
	}
	w.awaitStep(first, 1)
	change(gang.HoldArray)
	if w.core.gangs.Get(first).Held() {
		t.Fatal("a hold of the array affects a running element")
	}
	change(gang.ReleaseArray)
	w.must(w.requestStop(first, defaultPause))
	w.awaitStep(second, 1) // the second element runs in the slot that the first has freed
	w.must(w.requestStop(second, defaultPause))
	change(gang.ReleaseArray)
	w.wantSuccessInAttempt(second, 1)
	w.wantSuccessInAttempt(first, 2)
}

func TestSaveAndCancel_RetainsTheLastSave(t *testing.T) {
	for name, disturb := range map[string]func(*world, gang.ID){
		"undisturbed": func(*world, gang.ID) {},
		"failover":    func(w *world, _ gang.ID) { w.failOver() },
		"preemption":  func(w *world, _ gang.ID) { w.submit(tierSpec("interactive", 8, 8)) },
		"pause": func(w *world, id gang.ID) {
			if _, refused := errors.AsType[*gang.RefusedError](w.requestStop(id, defaultPause)); !refused {
				w.t.Error("a pause replaced the cancel")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, id := unsavedRunnerWorld(t)
			w.must(w.requestStop(id, savingCancel))
			disturb(w, id)
			w.await(id, gang.Cancelled)
			w.must(w.requestStop(id, savingCancel))
			next := w.core.gangs.Get(w.submit(resumeSpec(id)))
			w.await(next.ID(), gang.Succeeded)
			if next.ResumeCheckpoint().Step <= 30 {
				t.Errorf("resumed from %+v", next.ResumeCheckpoint())
			}
		})
	}
}

func TestSaveAndCancel_PausedGang(t *testing.T) {
	w, id := unsavedRunnerWorld(t)
	w.must(w.requestStop(id, defaultPause))
	g := w.awaitPaused(id, true)
	w.must(w.requestStop(id, savingCancel))
	w.await(id, gang.Cancelled)
	if g.NewestCheckpoint().Step <= 30 {
		t.Errorf("the newest checkpoint is %+v, want one after step 30", g.NewestCheckpoint())
	}
}

func TestSaveAndCancel_NeedsRetention(t *testing.T) {
	w, id := unsavedRunnerWorld(t)
	w.core.gangs.Get(id).Spec().Checkpoint.Retain = new(time.Duration)
	if _, refused := errors.AsType[*gang.RefusedError](w.requestStop(id, savingCancel)); !refused {
		t.Error("the cancel was not refused")
	}
}

func TestCancel_OverridesAPendingStop(t *testing.T) {
	for _, options := range []gang.StopOptions{defaultPause, savingCancel} {
		w, id := unsavedRunnerWorld(t)
		w.must(w.requestStop(id, options))
		w.send(msg.CancelRequest{ID: id})
		if w.state(id) != gang.Stopping {
			t.Fatalf("%+v: the gang is %s, want stopping", options, w.state(id))
		}
		w.await(id, gang.Cancelled)
		if r := w.core.gangs.Get(id).Record(); r.StopError == "" {
			t.Errorf("%+v: %+v", options, r)
		}
	}
}

func TestPause_FailedSaveOfTheLastStepReleasesTheRanks(t *testing.T) {
	w, id := unsavedRunnerWorld(t)
	g := w.core.gangs.Get(id)
	w.awaitStep(id, 100)
	w.runSteps = 0
	for _, k := range w.keepers {
		w.runSteps = max(w.runSteps, k.steps+3)
	}
	w.until(2, "the new total", func() bool { return g.Progress().Steps == w.runSteps })
	w.storeDown = true
	w.must(w.requestStop(id, defaultPause))
	if s := w.saving[g.Run()]; s.step != w.runSteps || !s.hold {
		t.Fatalf("ordered %+v of %d steps", s, w.runSteps)
	}
	w.until(2, "the failure", func() bool { return g.CheckpointError() != "" })
	w.storeDown = false
	w.wantSuccessInAttempt(id, 1)
}
