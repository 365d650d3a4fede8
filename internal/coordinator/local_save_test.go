package coordinator

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// simPart is a member's part of a local save.
type simPart struct {
	run    msg.Run
	member int
}

// keepLocalSave makes a keeper leave its save on its node, which uploads it only when the test says so.
func (w *world) keepLocalSave(k *simKeeper, step int) {
	upload := msg.PendingUpload{Gang: k.run.Gang, Attempt: k.run.Attempt, SaveStep: step, Member: k.first / len(k.uuids)}
	k.node.spool.uploads = append(k.node.spool.uploads, upload)
	w.post(string(k.lane), msg.KeeperSaved{Keeper: k.id(), Run: k.run, Step: step, Local: true})
}

// commitLocal simulates the agent committing a local save in the blob store.
func (w *world) commitLocal(a msg.CommitLocal) {
	answer := msg.LocalCommitted{Gang: a.Gang, Saved: a.Saved}
	for member := range a.Members {
		part := simPart{msg.Run{Gang: a.Gang, Attempt: a.Saved.Attempt}, member}
		if err, ended := w.parts[part]; !ended {
			answer.Missing = append(answer.Missing, member)
		} else if err != nil {
			answer.Err = err
		}
	}
	if w.storeDown {
		answer.Err = errors.New("the store is unavailable")
	}
	if answer.Err == nil && answer.Missing == nil && !slices.Contains(w.saved[a.Gang], a.Saved) {
		w.saved[a.Gang] = append([]gang.Saved{a.Saved}, w.saved[a.Gang]...)
	}
	w.post("call "+string(a.Gang), answer)
}

// localWorld has a gang of two members with one checkpoint, which a second save is about to replace.
type localWorld struct {
	*barrierWorld
	g       *gangs.Gang
	durable gang.Saved
}

func newLocalWorld(t *testing.T) *localWorld {
	w := &localWorld{barrierWorld: newBarrierWorld(t, time.Minute, 0)}
	w.parts = make(map[simPart]error)
	w.g = w.entry()
	w.saveAfter(time.Second)
	w.durable = *w.g.Newest()
	w.onSave = func(k *simKeeper, a msg.SaveRun) {
		w.members[k.first/8] = k
		w.order = a
		if a.Local {
			w.keepLocalSave(k, a.Step)
		}
	}
	return w
}

// preempt runs a short gang in place of the first, whose program saves.
func (w *localWorld) preempt() {
	w.t.Helper()
	draft := w.submit(checkpointedSpec("interactive", 16, 8))
	w.until(2, "the order to stop", func() bool { return w.order.Urgent })
	w.saveAfter(0)
	w.until(2, "the draft", func() bool { return w.core.gangs.Get(draft).State() == gang.Running })
	w.must(w.requestErr(msg.CancelRequest{ID: draft, Reply: 901}))
	w.runWithReports(time.Minute)
}

// endUpload ends a member's upload of the first attempt's save.
func (w *localWorld) endUpload(member int, err error) {
	w.parts[simPart{msg.Run{Gang: w.id, Attempt: 1}, member}] = err
	w.members[member].node.spool.uploads = nil
	w.runWithReports(10 * time.Second)
}

func (w *localWorld) reportResumable() {
	w.members[0].node.spool.uploads[0].Resumable = true
	w.hello(w.members[0].node)
}

// wantResume waits for the next attempt, and checks whether that has the last save.
func (w *localWorld) wantResume(lastSave bool) {
	w.t.Helper()
	g := w.entry()
	w.until(2, "the next attempt", func() bool { return g.State() == gang.Running && g.Attempt() > 1 })
	if got := *g.Resumed(); (got.Step > w.durable.Step) != lastSave || g.Failures() != 0 {
		w.t.Errorf("it resumed from %+v after %d failures; its first checkpoint is %+v", got, g.Failures(), w.durable)
	}
}

func TestLocalSave_FreesTheGPUsAndIsCommittedOnceAllPartsAreStored(t *testing.T) {
	w := newLocalWorld(t)
	w.preempt()
	w.endUpload(1, nil)
	w.restart(1)
	w.runWithReports(time.Hour)
	w.wantAttempt(w.id, gang.Queued, 1)

	w.endUpload(0, nil)
	w.wantResume(true)
	if r := w.entry().Record(); r.Local != nil || len(r.Saved) != 2 || r.CheckpointError != "" || r.Attempts[0].Mode != string(scheduler.Graceful) {
		t.Errorf("the record is %+v", r)
	}
}

func TestLocalSave_ReplacesAPeriodicUpload(t *testing.T) {
	w := newLocalWorld(t)
	first := w.order
	w.until(2, "the next signal", func() bool { return w.order.Step > first.Step })
	w.saveAfter(time.Second)
	uploading := w.order
	w.preempt()
	if saves := w.g.LocalSaves(); !uploading.Collect || len(saves) != 1 || saves[0].Step <= uploading.Step {
		t.Errorf("during the upload of %+v, it left %+v", uploading, saves)
	}
}

// startSlowSaveUpload runs the gang until a periodic save of 20 s is complete and its upload has started.
func (w *localWorld) startSlowSaveUpload() {
	first := w.order
	w.until(2, "the next signal", func() bool { return w.order.Step > first.Step })
	w.status(1, msg.KeeperSaveStatus{Signalled: true})
	w.runFor(20 * time.Second)
	w.status(0, msg.KeeperSaveStatus{Signalled: true, Written: true, Evidence: firstSave(time.Millisecond)})
}

func (w *localWorld) stopWithin(grace time.Duration) {
	last := w.order
	stop := scheduler.Stop{Cause: scheduler.Preempted, By: w.now.Add(grace)}
	w.transition(func() { w.core.checkpoints.SaveAndStop(w.g, stop) })
	w.until(2, "the order to stop", func() bool { return w.order != last })
}

// wantEarlierSaveKept responds to a save order, and checks that it sent no signal and kept the earlier save.
func (w *localWorld) wantEarlierSaveKept() {
	w.t.Helper()
	order := w.order
	w.status(0, msg.KeeperSaveStatus{HasHandler: true, Written: true})
	w.status(1, msg.KeeperSaveStatus{HasHandler: true, Idle: true})
	if saves := w.g.LocalSaves(); !order.Passive || len(saves) != 1 || saves[0].Unrequested || w.g.CheckpointError() != "" {
		w.t.Errorf("after %+v, it left %+v: %q", order, saves, w.g.CheckpointError())
	}
}

func TestLocalSave_IsTheEarlierSaveIfThereIsNoTimeForAnother(t *testing.T) {
	w := newLocalWorld(t)
	w.startSlowSaveUpload()
	w.stopWithin(10 * time.Second)
	w.wantEarlierSaveKept()
}

func TestLocalSave_IsTheEarlierSaveIfAForcedPauseHasNoTimeForAnother(t *testing.T) {
	w := newLocalWorld(t)
	w.startSlowSaveUpload()
	w.must(w.requestStop(w.id, gang.StopOptions{Action: gang.StopPause, Force: true, Timeout: 10 * time.Second}))
	w.until(2, "the order to stop", func() bool { return w.order.Hold })
	w.wantEarlierSaveKept()
}

func TestLocalSave_IsTheEarlierSaveIfTheProgramDoesNotAnswer(t *testing.T) {
	w := newLocalWorld(t)
	w.startSlowSaveUpload()
	w.stopWithin(40 * time.Second)
	signal := w.order
	for member := range w.members {
		w.status(member, msg.KeeperSaveStatus{Signalled: true, Unanswered: true})
	}
	w.until(2, "the deadline", func() bool { return w.order != signal })
	w.wantEarlierSaveKept()
}

func TestLocalSave_IsNotASaveThatPredatesAPause(t *testing.T) {
	w := newLocalWorld(t)
	w.runFor(20 * time.Second)
	w.must(w.requestStop(w.id, plainPause))
	w.until(2, "the order to stop", func() bool { return w.order.Hold })
	for member := range w.members {
		w.status(member, msg.KeeperSaveStatus{Written: true, Unanswered: true, SettledFor: 15 * time.Second})
	}
	if !w.order.Collect || w.order.Local || w.g.State() != gang.Running {
		t.Errorf("the gang is %s after the order %+v", w.g.State(), w.order)
	}
}

func TestLocalSave_OfAMovingGangIsAwaited(t *testing.T) {
	w := newLocalWorld(t)
	w.transition(func() {
		w.core.checkpoints.SaveAndStop(w.g, scheduler.Stop{Cause: scheduler.Moved, By: w.now.Add(time.Minute)})
	})
	w.until(2, "the order to stop", func() bool { return w.order.Hold })
	w.saveAfter(0)
	w.reportResumable()
	w.runWithReports(time.Minute)
	w.wantAttempt(w.id, gang.Queued, 1)
}

func TestLocalSave_ResumesAtHomeBeforeItsUpload(t *testing.T) {
	w := newLocalWorld(t)
	home := w.g.Members()
	w.preempt()
	w.reportResumable()
	w.wantResume(true)
	for i, m := range w.g.Members() {
		if m.Node != home[i].Node {
			t.Errorf("member %d moved from %s to %s", i, home[i].Node, m.Node)
		}
	}

	last := w.order
	w.runWithReports(5 * time.Minute)
	if w.order != last {
		t.Errorf("the order %+v competes with the upload", w.order)
	}
	w.endUpload(0, nil)
	w.endUpload(1, nil)
	w.until(2, "periodic checkpoints", func() bool { return w.order != last })
}

func TestLocalSave_IsAwaitedIfItsNodesCannotRestoreIt(t *testing.T) {
	w := newLocalWorld(t)
	w.preempt()
	w.slowPrefetch = true
	w.reportResumable()
	w.failPrefetch(w.g, *w.g.Newest(), true)
	w.slowPrefetch = false
	w.runWithReports(time.Minute)
	w.wantAttempt(w.id, gang.Queued, 2)
	w.endUpload(0, nil)
	w.endUpload(1, nil)
	w.wantResume(true)
}

func TestLocalSave_IsGivenUpAsAWhole(t *testing.T) {
	for name, lose := range map[string]func(*localWorld){
		"its node says so": func(w *localWorld) { w.endUpload(0, msg.ErrSaveLost) },
		"its node forgets it": func(w *localWorld) {
			w.members[0].node.spool.uploads = nil
			w.runWithReports(gang.DefaultLostAfter("background") - time.Minute)
			w.wantAttempt(w.id, gang.Queued, 1)
			w.runWithReports(2 * time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newLocalWorld(t)
			w.preempt()
			lose(w)
			if why := w.g.CheckpointError(); !mentions(why, "resuming from step") {
				t.Errorf("checkpoint error: %q", why)
			}
			w.wantResume(false)
		})
	}
}

func TestLocalSave_OutlastsAnOutageOfTheStore(t *testing.T) {
	w := newLocalWorld(t)
	w.preempt()
	w.storeDown = true
	w.members[0].node.spool.uploads[0].Failing = true
	w.runWithReports(time.Hour)
	w.storeDown = false
	w.runWithReports(time.Minute)
	w.endUpload(0, nil)
	w.endUpload(1, nil)
	w.wantResume(true)
}

func TestLocalSave_BecomesTheCheckpointOfACancelledGang(t *testing.T) {
	w := newLocalWorld(t)
	w.preempt()
	w.must(w.requestErr(msg.CancelRequest{ID: w.id, Reply: 901}))
	if r := w.g.Record(); r.State != gang.Cancelled || !errors.Is(r.CheckNewestKnown(), gang.ErrNotNow) || w.g.CheckpointsSettled() {
		t.Errorf("during the upload, the record is %+v", r)
	}
	w.endUpload(0, nil)
	w.endUpload(1, nil)
	if r := w.g.Record(); r.CheckNewestKnown() != nil || r.Checkpoints()[0].Step <= w.durable.Step {
		t.Errorf("after the upload, the record is %+v", r)
	}
}

func TestLocalSave_OnlyIfTheNodesAndTheGangRemain(t *testing.T) {
	stop := func(cause scheduler.Cause) func(*localWorld) {
		return func(w *localWorld) {
			w.transition(func() { w.core.checkpoints.SaveAndStop(w.g, scheduler.Stop{Cause: cause, By: w.now.Add(time.Minute)}) })
		}
	}
	for name, c := range map[string]struct {
		stop  func(*localWorld)
		local bool
	}{
		"preemption":   {stop(scheduler.Preempted), true},
		"move":         {stop(scheduler.Moved), true},
		"pause":        {func(w *localWorld) { w.must(w.requestStop(w.id, plainPause)) }, true},
		"drain":        {stop(scheduler.Drained), false},
		"maintenance":  {stop(scheduler.Maintained), false},
		"spot notice":  {stop(scheduler.Spot), false},
		"cancel -save": {func(w *localWorld) { w.must(w.requestStop(w.id, savingCancel)) }, false},
	} {
		w := newLocalWorld(t)
		c.stop(w)
		w.until(2, "the order to stop", func() bool { return w.order.Hold })
		w.saveAfter(0)
		if !w.order.Collect || w.order.Local != c.local || (len(w.g.LocalSaves()) == 1) != c.local {
			t.Errorf("%s: the order is %+v, and it left %v", name, w.order, w.g.LocalSaves())
		}
	}
}

func TestPeriodicSignal_CostsAtMostTwoPercent(t *testing.T) {
	for _, c := range []struct{ every, save, want time.Duration }{
		{0, 0, time.Minute},
		{0, 20 * time.Second, 1000 * time.Second},
		{0, 90 * time.Second, time.Hour},
		{2 * time.Minute, 90 * time.Second, 2 * time.Minute},
	} {
		w := newBarrierWorld(t, c.every, 0)
		first := w.order
		signalled := w.now
		for w.now.Sub(signalled) < c.save {
			k := w.members[0]
			w.send(msg.KeeperCheckpointProgress{Keeper: k.id(), Run: k.run})
			w.runFor(time.Second)
		}
		answer := msg.KeeperSaveStatus{Signalled: true, Written: true, Evidence: firstSave(time.Millisecond)}
		w.status(0, answer)
		w.status(1, msg.KeeperSaveStatus{Signalled: true})
		for w.order.Step == first.Step {
			w.jump(5 * time.Second)
		}
		if got := w.now.Sub(signalled); got < c.want || got > c.want+c.want/10+5*time.Second {
			t.Errorf("every %v and a save of %v: the next signal came after %v, want %v", c.every, c.save, got, c.want)
		}
	}
}
