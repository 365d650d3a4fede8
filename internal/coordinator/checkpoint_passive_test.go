package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

var noHandler = msg.KeeperSaveStatus{Idle: true, Unhandled: "rank 0: none of its processes handles SIGUSR1"}

// newPassiveWorld runs a program without a signal handler, until the first check has found no saves. gangd is passive
// toward such a program: it sends no signal, and collects the saves that the program makes by itself.
func newPassiveWorld(t *testing.T, edit func(*gang.Spec)) *barrierWorld {
	w := startOrdinaryProgram(t, edit)
	w.until(2, "the first save order", func() bool { return w.members[0] != nil && w.members[1] != nil })
	w.reportStatus(0, noHandler)
	w.reportStatus(1, noHandler)
	return w
}

func (w *barrierWorld) saveUnprompted(settledFor time.Duration) {
	step := w.order.Step
	w.reportStatus(0, msg.KeeperSaveStatus{Written: true, Unhandled: noHandler.Unhandled, Evidence: firstSave(3 * time.Second), SettledFor: settledFor})
	w.until(2, "the next order", func() bool { return w.order.Step > step })
}

// preemptAndReport preempts the gang, and reports the members' save status.
func (w *barrierWorld) preemptAndReport(first, second msg.KeeperSaveStatus) {
	w.submit(checkpointedSpec("interactive", 16, 8))
	w.until(2, "the order to stop", func() bool { return w.order.Urgent })
	w.reportStatus(0, first)
	w.reportStatus(1, second)
}

func TestPassiveSave_WarnsOnlyAfterAnHourWithoutACheckpoint(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	g := w.currentGang()
	if !w.order.Passive || g.RanFor(w.core.step.Now()) > 2*firstPollDelay {
		t.Fatalf("after %v and %+v: %q", g.RanFor(w.core.step.Now()), w.order, g.CheckpointError())
	}
	first := w.order
	for range 55 {
		w.runFor(time.Minute)
	}
	if g.CheckpointError() != "" || g.CheckpointWarning() != "" {
		t.Errorf("before its first save: error %q, warning %q", g.CheckpointError(), g.CheckpointWarning())
	}
	w.runFor(10 * time.Minute)
	if w.order != first || !mentions(g.CheckpointError(), "no checkpoint yet") || !mentions(g.CheckpointError(), "SIGUSR1") {
		t.Errorf("waiting for the program led to %+v: %q", w.order, g.CheckpointError())
	}
	startTime := w.now
	w.saveUnprompted(time.Minute)
	if g.CheckpointError() != "" || len(g.SavedCheckpoints()) != 1 || w.order.CommittedStep != first.Step || w.now.Sub(startTime) > 3*saveBackoff {
		t.Fatalf("after %v: %v, %q, %+v", w.now.Sub(startTime), g.SavedCheckpoints(), g.CheckpointError(), w.order)
	}
	if age := w.now.Sub(time.UnixMilli(g.SavedCheckpoints()[0].At)); age < time.Minute {
		t.Errorf("the checkpoint is dated by its upload, %v ago", age)
	}
}

func TestPassiveSave_ReportsADirectoryThatNeverSettlesButNotASlowSave(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	w.reportStatus(0, msg.KeeperSaveStatus{Waiting: "loss.txt changed"})
	g := w.currentGang()
	w.runFor(g.Spec().StallTimeout() / 2)
	if g.CheckpointWarning() != "" || g.CheckpointError() != "" {
		t.Errorf("during the first save: warning %q, error %q", g.CheckpointWarning(), g.CheckpointError())
	}
	w.runFor(g.Spec().StallTimeout())
	if !mentions(g.CheckpointError(), "loss.txt changed") {
		t.Errorf("after stall_timeout: %q", g.CheckpointError())
	}
}

func TestPassiveSave_EndsWhenAHandlerAppears(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	w.installHandlers()
	g := w.currentGang()
	w.until(2, "the signal", func() bool { return !w.order.Passive })
	if g.CheckpointError() != "" || g.RanFor(w.core.step.Now()) < ordinaryInterval-time.Second {
		t.Errorf("signalled after %v: %q", g.RanFor(w.core.step.Now()), g.CheckpointError())
	}
}

func TestPreemption_WaitsOnlyForASave(t *testing.T) {
	own := msg.KeeperSaveStatus{Written: true, Evidence: firstSave(10 * time.Second), SettledFor: time.Minute}
	halfWritten := msg.KeeperSaveStatus{Waiting: "c-2 is incomplete", Evidence: firstSave(10 * time.Second)}
	crashed := msg.KeeperSaveStatus{Signalled: true, Unanswered: true, Exited: true, Idle: true, Crash: "rank 8 exited with code 1"}
	for name, c := range map[string]struct {
		first, second msg.KeeperSaveStatus
		waits         bool
		checkpoints   int
		problem       string
	}{
		"no save is in progress":   {noHandler, noHandler, false, 1, ""},
		"an uncollected save":      {own, noHandler, false, 2, ""},
		"a half-written save":      {halfWritten, own, true, 1, "c-2 is incomplete"},
		"SIGTERM without a save":   {msg.KeeperSaveStatus{Signalled: true}, msg.KeeperSaveStatus{Signalled: true}, true, 1, ""},
		"a crash after its save":   {msg.KeeperSaveStatus{Signalled: true, Unanswered: true, Written: true}, crashed, false, 2, ""},
		"a crash during its save":  {msg.KeeperSaveStatus{Signalled: true, Written: true}, crashed, false, 1, "rank 8 exited"},
		"one member has a handler": {msg.KeeperSaveStatus{Signalled: true, Written: true}, noHandler, false, 1, "other ranks do"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newPassiveWorld(t, func(*gang.Spec) {})
			w.saveUnprompted(0)
			w.reportStatus(0, noHandler)
			w.reportStatus(1, noHandler)
			w.runFor(2 * time.Minute)
			w.preemptAndReport(c.first, c.second)
			g := w.currentGang()
			w.runFor(time.Second)
			waited := g.State() == gang.Running
			w.until(2, "the stop", func() bool { return g.State() != gang.Running })
			if problem := g.CheckpointError(); waited != c.waits || len(g.SavedCheckpoints()) != c.checkpoints || !strings.Contains(problem, c.problem) || (problem == "") != (c.problem == "") {
				t.Errorf("waited %t, with checkpoints %v: %q", waited, g.SavedCheckpoints(), problem)
			}
		})
	}
}

// A program that rewrites its configuration at every start, and then crashes, must still run out of retries.
func TestPassiveSave_AtStartupIsNoProgress(t *testing.T) {
	for laterSaves, want := range []int{2, 1} {
		w := newPassiveWorld(t, func(*gang.Spec) {})
		g := w.currentGang()
		w.core.queue.Fail(g, failure.RunnerFailed, "an earlier failure", nil, 0)
		for range 1 + laterSaves {
			w.saveUnprompted(0)
			w.reportStatus(1, noHandler)
		}
		w.send(msg.KeeperError{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), Class: "crash", Retryable: true})
		if g.Failures() != want || w.order.SelfSaving != (want == 1) {
			t.Errorf("%d failures after the checkpoints %+v, want %d", g.Failures(), g.SavedCheckpoints(), want)
		}
	}
}

func TestStepTimeout_WithoutProtocol(t *testing.T) {
	w := startOrdinaryProgram(t, func(s *gang.Spec) { s.Timeouts = gang.HangTimeouts{Start: 2 * time.Minute, Step: 30 * time.Second} })
	g := w.currentGang()
	w.runFor(100 * time.Second)
	for range 10 {
		k := w.members[1]
		w.post(string(k.lane), msg.KeeperActivity{Keeper: k.id(), Run: k.run, Rank: 9, LastLine: "step 40"})
		w.runFor(29 * time.Second)
	}
	if len(g.Attempts()) > 0 {
		t.Fatalf("stopped while one member printed: %s", g.Why())
	}
	w.runFor(5 * time.Second)
	if len(g.Attempts()) != 1 || !strings.Contains(g.Attempts()[0].Why, `(step_timeout); last output: rank 9: "step 40"`) {
		t.Errorf("attempts: %+v", g.Attempts())
	}
}

func TestPassive_UploadOfTheFinalCheckpointIsNoError(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	w.saveUnprompted(0)
	for range 36 {
		for _, k := range w.keepersInOrder() {
			w.send(msg.KeeperActivity{Keeper: k.id(), Run: k.run, Storing: true})
		}
		w.runFor(10 * time.Second)
		if problem := w.currentGang().CheckpointError(); problem != "" {
			t.Fatal(problem)
		}
	}
}
