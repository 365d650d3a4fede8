package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

var noHandler = KeeperSaveStatus{Idle: true, Unhandled: "rank 0: none of its processes handles SIGUSR1"}

// newPassiveWorld runs a program without a signal handler, until it has been found to have saved nothing.
func newPassiveWorld(t *testing.T, edit func(*gang.Spec)) *barrierWorld {
	w := startMuteGang(t, edit)
	w.until(2, "the first look", func() bool { return w.members[0] != nil && w.members[1] != nil })
	w.status(0, noHandler)
	w.status(1, noHandler)
	return w
}

func (w *barrierWorld) savesOnItsOwn(settledFor time.Duration) {
	step := w.order.Step
	w.status(0, KeeperSaveStatus{Written: true, Unhandled: noHandler.Unhandled, Linger: 3 * time.Second, SettledFor: settledFor})
	w.until(2, "the next order", func() bool { return w.order.Step > step })
}

// stopAndAnswer preempts the gang, and reports the members' status.
func (w *barrierWorld) stopAndAnswer(first, second KeeperSaveStatus) {
	w.submit(saver("interactive", 16, 8))
	w.until(2, "the order to stop", func() bool { return w.order.Urgent })
	w.status(0, first)
	w.status(1, second)
}

func TestPassiveSave_WarnsUntilTheFirstCheckpoint(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	g := w.entry()
	if !w.order.Passive || w.core.ranFor(g) > 2*firstLook || !strings.Contains(g.rec.CheckpointError, "SIGUSR1") {
		t.Fatalf("after %v and %+v: %q", w.core.ranFor(g), w.order, g.rec.CheckpointError)
	}
	first := w.order
	w.runFor(3 * g.spec.StallTimeout())
	if w.order != first || !g.warnedOfNoCheckpoint() {
		t.Errorf("waiting for the program led to %+v: %q", w.order, g.rec.CheckpointError)
	}
	began := w.now
	w.savesOnItsOwn(time.Minute)
	if g.rec.CheckpointError != "" || len(g.rec.Saved) != 1 || w.order.CommittedStep != first.Step || w.now.Sub(began) > 3*saveAgain {
		t.Fatalf("after %v: %v, %q, %+v", w.now.Sub(began), g.rec.Saved, g.rec.CheckpointError, w.order)
	}
	if age := w.now.Sub(time.UnixMilli(g.rec.Saved[0].At)); age < time.Minute {
		t.Errorf("the checkpoint is dated by its upload, %v ago", age)
	}
}

func TestPassiveSave_WarnsEarlyOfADirectoryThatNeverSettles(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	w.status(0, KeeperSaveStatus{Waiting: "loss.txt changed"})
	w.runFor(firstLook)
	g := w.entry()
	if !strings.HasSuffix(g.rec.CheckpointWarning, "lose all work: loss.txt changed") || g.rec.CheckpointError != "" {
		t.Errorf("warning %q, error %q", g.rec.CheckpointWarning, g.rec.CheckpointError)
	}
	if w.savesOnItsOwn(0); g.rec.CheckpointWarning != "" {
		t.Errorf("after a checkpoint: %q", g.rec.CheckpointWarning)
	}
}

func TestPassiveSave_EndsWhenAHandlerAppears(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	w.status(1, KeeperSaveStatus{Idle: true, HasHandler: true})
	g := w.entry()
	w.until(2, "the signal", func() bool { return !w.order.Passive })
	if g.rec.CheckpointError != "" || w.core.ranFor(g) < muteEvery-time.Second {
		t.Errorf("signalled after %v: %q", w.core.ranFor(g), g.rec.CheckpointError)
	}
}

func TestPreemption_WaitsOnlyForASave(t *testing.T) {
	own := KeeperSaveStatus{Written: true, Linger: 10 * time.Second, SettledFor: time.Minute}
	crashed := KeeperSaveStatus{Signalled: true, Unanswered: true, Exited: true, Idle: true, Crash: "rank 8 exited with code 1"}
	for name, c := range map[string]struct {
		first, second KeeperSaveStatus
		waits         bool
		checkpoints   int
		problem       string
	}{
		"nothing is under way":     {noHandler, noHandler, false, 1, ""},
		"an uncollected save":      {own, noHandler, false, 2, ""},
		"a half-written save":      {KeeperSaveStatus{Waiting: "c-2 is incomplete"}, own, true, 1, "c-2 is incomplete"},
		"a requested save":         {KeeperSaveStatus{Signalled: true}, KeeperSaveStatus{Signalled: true}, true, 1, "no rank has written"},
		"a crash after its save":   {KeeperSaveStatus{Signalled: true, Unanswered: true, Written: true}, crashed, false, 2, ""},
		"a crash during its save":  {KeeperSaveStatus{Signalled: true, Written: true}, crashed, false, 1, "rank 8 exited"},
		"one member has a handler": {KeeperSaveStatus{Signalled: true, Written: true}, noHandler, false, 1, "other ranks do"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newPassiveWorld(t, func(*gang.Spec) {})
			w.savesOnItsOwn(0)
			w.status(0, noHandler)
			w.status(1, noHandler)
			w.runFor(2 * time.Minute)
			w.stopAndAnswer(c.first, c.second)
			g := w.entry()
			w.runFor(time.Second)
			waited := g.rec.State == gang.Running
			w.until(2, "the stop", func() bool { return g.rec.State != gang.Running })
			if problem := g.rec.CheckpointError; waited != c.waits || len(g.rec.Saved) != c.checkpoints || !strings.Contains(problem, c.problem) || (problem == "") != (c.problem == "") {
				t.Errorf("waited %t, with checkpoints %v: %q", waited, g.rec.Saved, problem)
			}
		})
	}
}

// A program that rewrites its configuration at every start, and then crashes, must still run out of retries.
func TestPassiveSave_AtStartupIsNoProgress(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	g := w.entry()
	for _, want := range []int{2, 1} {
		w.savesOnItsOwn(0)
		w.status(1, noHandler)
		g.rec.Failures = 1
		if w.core.spendRetry(g, gang.PartyGang); g.rec.Failures != want || w.order.SelfSaving != (want == 1) {
			t.Errorf("%d failures after the checkpoints %+v, want %d", g.rec.Failures, g.rec.Saved, want)
		}
	}
}

func TestStepTimeout_WithoutProtocol(t *testing.T) {
	w := startMuteGang(t, func(s *gang.Spec) { s.Timeouts = gang.HangTimeouts{Start: 2 * time.Minute, Step: 30 * time.Second} })
	g := w.entry()
	w.runFor(100 * time.Second)
	for range 10 {
		k := w.members[1]
		w.post(string(k.lane), KeeperActivity{Keeper: k.id(), Run: k.run, Rank: 9, LastLine: "step 40"})
		w.runFor(29 * time.Second)
	}
	if len(g.rec.Attempts) > 0 {
		t.Fatalf("stopped while one member printed: %s", g.rec.Why)
	}
	w.runFor(5 * time.Second)
	if len(g.rec.Attempts) != 1 || !strings.Contains(g.rec.Attempts[0].Why, `(step_timeout); last output: rank 9: "step 40"`) {
		t.Errorf("attempts: %+v", g.rec.Attempts)
	}
}
