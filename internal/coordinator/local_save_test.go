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

// keepLocalSave makes a keeper leave its save on its node. The node's upload of it ends only when the test calls endUpload.
func (w *world) keepLocalSave(k *simKeeper, step int) {
	upload := msg.PendingUpload{Gang: k.run.Gang, Attempt: k.run.Attempt, SaveStep: step, Member: k.firstRank / len(k.uuids)}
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

// localWorld is a world for tests of local saves, which stay on the nodes' disks until they are uploaded. Its gang
// has two members and one checkpoint, which a second save is about to replace.
type localWorld struct {
	*barrierWorld
	victim          *gangs.Gang
	firstCheckpoint gang.Saved
}

func newLocalWorld(t *testing.T) *localWorld {
	w := &localWorld{barrierWorld: newBarrierWorld(t, time.Minute, 0)}
	w.parts = make(map[simPart]error)
	w.victim = w.currentGang()
	w.saveAfter(time.Second)
	w.firstCheckpoint = *w.victim.NewestCheckpoint()
	w.onSave = func(k *simKeeper, a msg.SaveRun) {
		w.members[k.firstRank/8] = k
		w.order = a
		if a.Local {
			w.keepLocalSave(k, a.Step)
		}
	}
	return w
}

// preempt preempts the gang with a short interactive one. The gang's program saves, and the preemptor is then cancelled.
func (w *localWorld) preempt() {
	w.t.Helper()
	draft := w.submit(checkpointedSpec("interactive", 16, 8))
	w.until(2, "the order to stop", func() bool { return w.order.Urgent })
	w.saveAfter(0)
	w.until(2, "the preemptor runs", func() bool { return w.core.gangs.Get(draft).State() == gang.Running })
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
	w.reportHost(w.members[0].node)
}

// wantResume waits for the next attempt. It checks that the attempt resumes from the local save if lastSave is true,
// and otherwise from the earlier checkpoint.
func (w *localWorld) wantResume(lastSave bool) {
	w.t.Helper()
	g := w.currentGang()
	w.until(2, "the next attempt", func() bool { return g.State() == gang.Running && g.Attempt() > 1 })
	if got := *g.ResumeCheckpoint(); (got.Step > w.firstCheckpoint.Step) != lastSave || g.Failures() != 0 {
		w.t.Errorf("the gang resumed from %+v after %d failures; its first checkpoint is %+v", got, g.Failures(), w.firstCheckpoint)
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
	if r := w.currentGang().Record(); r.Local != nil || len(r.Saved) != 2 || r.CheckpointError != "" || r.Attempts[0].Mode != string(scheduler.Graceful) {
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
	if saves := w.victim.LocalSaves(); !uploading.Collect || len(saves) != 1 || saves[0].Step <= uploading.Step {
		t.Errorf("preempted during the upload of %+v, the gang has the local saves %+v; want one later save", uploading, saves)
	}
}

// startSlowSaveUpload runs the gang until a periodic save of 20 s is complete and its upload has started.
func (w *localWorld) startSlowSaveUpload() {
	first := w.order
	w.until(2, "the next signal", func() bool { return w.order.Step > first.Step })
	w.reportStatus(1, msg.KeeperSaveStatus{Signalled: true})
	w.runFor(20 * time.Second)
	w.reportStatus(0, msg.KeeperSaveStatus{Signalled: true, Written: true, Evidence: firstSave(time.Millisecond)})
}

func (w *localWorld) stopWithin(grace time.Duration) {
	last := w.order
	stop := scheduler.Stop{Cause: scheduler.Preempted, By: w.now.Add(grace)}
	w.transition(func() { w.core.checkpoints.SaveAndStop(w.victim, stop) })
	w.until(2, "the order to stop", func() bool { return w.order != last })
}

// wantEarlierSaveKept responds to a save order, and checks that it sent no signal and kept the earlier save.
func (w *localWorld) wantEarlierSaveKept() {
	w.t.Helper()
	order := w.order
	w.reportStatus(0, msg.KeeperSaveStatus{HasHandler: true, Written: true})
	w.reportStatus(1, msg.KeeperSaveStatus{HasHandler: true, Idle: true})
	if saves := w.victim.LocalSaves(); !order.Passive || len(saves) != 1 || saves[0].Unrequested || w.victim.CheckpointError() != "" {
		w.t.Errorf("after the order %+v, the gang has the local saves %+v and the checkpoint error %q", order, saves, w.victim.CheckpointError())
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
		w.reportStatus(member, msg.KeeperSaveStatus{Signalled: true, Unanswered: true})
	}
	w.until(2, "the deadline", func() bool { return w.order != signal })
	w.wantEarlierSaveKept()
}

func TestLocalSave_IsNotASaveThatPredatesAPause(t *testing.T) {
	w := newLocalWorld(t)
	w.runFor(20 * time.Second)
	w.must(w.requestStop(w.id, defaultPause))
	w.until(2, "the order to stop", func() bool { return w.order.Hold })
	for member := range w.members {
		w.reportStatus(member, msg.KeeperSaveStatus{Written: true, Unanswered: true, SettledFor: 15 * time.Second})
	}
	if !w.order.Collect || w.order.Local || w.victim.State() != gang.Running {
		t.Errorf("the gang is %s after the order %+v", w.victim.State(), w.order)
	}
}

func TestLocalSave_OfAMovingGangIsAwaited(t *testing.T) {
	w := newLocalWorld(t)
	w.transition(func() {
		w.core.checkpoints.SaveAndStop(w.victim, scheduler.Stop{Cause: scheduler.Moved, By: w.now.Add(time.Minute)})
	})
	w.until(2, "the order to stop", func() bool { return w.order.Hold })
	w.saveAfter(0)
	w.reportResumable()
	w.runWithReports(time.Minute)
	w.wantAttempt(w.id, gang.Queued, 1)
}

func TestLocalSave_ResumesOnTheSameNodesBeforeItsUpload(t *testing.T) {
	w := newLocalWorld(t)
	home := w.victim.Members()
	w.preempt()
	w.reportResumable()
	w.wantResume(true)
	for i, m := range w.victim.Members() {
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
	w.failPrefetch(w.victim, *w.victim.NewestCheckpoint(), true)
	w.slowPrefetch = false
	w.runWithReports(time.Minute)
	w.wantAttempt(w.id, gang.Queued, 2)
	w.endUpload(0, nil)
	w.endUpload(1, nil)
	w.wantResume(true)
}

func TestLocalSave_IsGivenUpAsAWhole(t *testing.T) {
	for name, lose := range map[string]func(*localWorld){
		"the node reports the part lost": func(w *localWorld) { w.endUpload(0, msg.ErrSaveLost) },
		"the node stops reporting the part": func(w *localWorld) {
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
			if why := w.victim.CheckpointError(); !mentions(why, "resuming from step") {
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
	if r := w.victim.Record(); r.State != gang.Cancelled || !errors.Is(r.CheckNewestKnown(), gang.ErrNotNow) || w.victim.CheckpointsSettled() {
		t.Errorf("during the upload, the record is %+v", r)
	}
	w.endUpload(0, nil)
	w.endUpload(1, nil)
	if r := w.victim.Record(); r.CheckNewestKnown() != nil || r.Checkpoints()[0].Step <= w.firstCheckpoint.Step {
		t.Errorf("after the upload, the record is %+v", r)
	}
}

func TestLocalSave_OnlyIfTheNodesAndTheGangRemain(t *testing.T) {
	stop := func(cause scheduler.Cause) func(*localWorld) {
		return func(w *localWorld) {
			w.transition(func() {
				w.core.checkpoints.SaveAndStop(w.victim, scheduler.Stop{Cause: cause, By: w.now.Add(time.Minute)})
			})
		}
	}
	for name, c := range map[string]struct {
		stop  func(*localWorld)
		local bool
	}{
		"preemption":   {stop(scheduler.Preempted), true},
		"move":         {stop(scheduler.Moved), true},
		"pause":        {func(w *localWorld) { w.must(w.requestStop(w.id, defaultPause)) }, true},
		"drain":        {stop(scheduler.Drained), false},
		"maintenance":  {stop(scheduler.Maintained), false},
		"spot notice":  {stop(scheduler.Spot), false},
		"cancel -save": {func(w *localWorld) { w.must(w.requestStop(w.id, savingCancel)) }, false},
	} {
		w := newLocalWorld(t)
		c.stop(w)
		w.until(2, "the order to stop", func() bool { return w.order.Hold })
		w.saveAfter(0)
		if !w.order.Collect || w.order.Local != c.local || (len(w.victim.LocalSaves()) == 1) != c.local {
			t.Errorf("%s: the order is %+v, and the local saves are %v", name, w.order, w.victim.LocalSaves())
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
		w.reportStatus(0, answer)
		w.reportStatus(1, msg.KeeperSaveStatus{Signalled: true})
		for w.order.Step == first.Step {
			w.jump(5 * time.Second)
		}
		if got := w.now.Sub(signalled); got < c.want || got > c.want+c.want/10+5*time.Second {
			t.Errorf("every %v and a save of %v: the next signal came after %v, want %v", c.every, c.save, got, c.want)
		}
	}
}
