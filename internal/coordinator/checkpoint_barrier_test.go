package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/saves"
)

// barrierWorld runs a two-member gang of an ordinary program (protocol "none"). The keepers do not answer save orders:
// the test reports each member's save status itself.
type barrierWorld struct {
	*world
	id      gang.ID
	members [2]*simKeeper
	order   msg.SaveRun // the latest save order that a member received
}

func startOrdinaryProgram(t *testing.T, edit func(*gang.Spec)) *barrierWorld {
	w := &barrierWorld{world: readyWorld(t, 45, 2, 1)}
	w.noProtocol = true
	w.runSteps = 1_000_000
	w.onSave = func(k *simKeeper, a msg.SaveRun) {
		w.members[k.firstRank/8] = k
		w.order = a
		if a.Collect {
			w.storeShards(k, a.Step)
		}
	}
	spec := checkpointedSpec("background", 16, 8)
	edit(&spec)
	w.id = w.submit(spec)
	return w
}

// newBarrierWorld runs a program with a signal handler until its first checkpoint signal.
func newBarrierWorld(t *testing.T, every, maxRun time.Duration) *barrierWorld {
	w := startOrdinaryProgram(t, func(s *gang.Spec) {
		s.Checkpoint.Every = every
		s.MaxRun = maxRun
	})
	w.until(2, "the order to save", func() bool { return w.members[0] != nil && w.members[1] != nil })
	if w.order.Passive {
		w.installHandlers()
		w.until(2, "the signal", func() bool { return !w.order.Passive })
	}
	return w
}

func (w *barrierWorld) currentGang() *gangs.Gang { return w.core.gangs.Get(w.id) }

func (w *barrierWorld) runFor(d time.Duration) {
	end := w.now.Add(d)
	w.until(2, "time has passed", func() bool { return !w.now.Before(end) })
}

func (w *barrierWorld) reportStatus(member int, s msg.KeeperSaveStatus) {
	k := w.members[member]
	s.Keeper = k.id()
	s.Run = k.run
	s.Step = w.order.Step
	if s.Evidence == nil { // default to conclusive evidence; TestWholeSaves covers the evidence of realistic programs
		s.Evidence = &saves.Report{Settle: time.Millisecond}
	}
	w.post(string(k.lane), s)
	w.runFor(time.Second)
}

// firstSave returns the evidence of a save that wrote one new file. doubt is how long after that file has settled the
// core must still expect more files.
func firstSave(doubt time.Duration) *saves.Report {
	file := saves.Series{Name: "state", Number: 1, Writes: []saves.Write{{Begin: 1, End: 1}}}
	return &saves.Report{Series: []saves.Series{file}, Settle: doubt / (saves.LongPause - 1), Started: 1, Changed: 1}
}

var hasHandler = msg.KeeperSaveStatus{Idle: true, HasHandler: true}

func (w *barrierWorld) installHandlers() {
	w.reportStatus(0, hasHandler)
	w.reportStatus(1, hasHandler)
}

func TestUpload_WaitsUntilAllMembersHaveSettled(t *testing.T) {
	w := newBarrierWorld(t, 0, 0)
	if ran := w.currentGang().RanFor(w.core.step.Now()); ran < ordinaryInterval/2 {
		t.Errorf("first signal after %v", ran)
	}
	w.reportStatus(0, msg.KeeperSaveStatus{})
	w.reportStatus(1, msg.KeeperSaveStatus{})
	w.reportStatus(1, msg.KeeperSaveStatus{Waiting: "writing"})
	w.reportStatus(0, msg.KeeperSaveStatus{Written: true})
	w.reportStatus(1, msg.KeeperSaveStatus{Written: true, Evidence: firstSave(5 * time.Second)})
	if w.order.Collect {
		t.Fatal("the upload began before all members had settled")
	}
	w.runFor(6 * time.Second)
	if len(w.currentGang().SavedCheckpoints()) != 1 {
		t.Errorf("checkpoints: %v", w.currentGang().SavedCheckpoints())
	}
}

func TestStalledSave_KeepsTheKeepersReason(t *testing.T) {
	w := newBarrierWorld(t, time.Second, 0)
	w.reportStatus(0, msg.KeeperSaveStatus{Waiting: "state.pt"})
	w.runFor(w.currentGang().Spec().StallTimeout() + time.Second)
	if rec := w.currentGang().Record(); !strings.Contains(rec.CheckpointError, "state.pt") || rec.State != gang.Running {
		t.Errorf("%s: %q", rec.State, rec.CheckpointError)
	}
}

func TestPeriodicSignal_WaitsForAMemberThatStartsLate(t *testing.T) {
	for _, every := range []time.Duration{2 * time.Second, time.Minute} {
		w := startOrdinaryProgram(t, func(s *gang.Spec) { s.Checkpoint.Every = every })
		w.until(2, "the first order", func() bool { return w.members[0] != nil && w.members[1] != nil })
		first := w.order
		w.reportStatus(0, msg.KeeperSaveStatus{HasHandler: true, Written: true}) // it wrote its configuration, which is not a checkpoint
		w.runFor(2 * firstPollDelay)
		w.reportStatus(1, noHandler)
		w.runFor(2 * w.currentGang().Spec().StallTimeout())
		if problem := w.currentGang().CheckpointError(); !first.Passive || w.order != first || !mentions(problem, "other ranks do") {
			t.Errorf("every %v: orders %+v and %+v: %q", every, first, w.order, problem)
		}
		w.reportStatus(1, hasHandler)
		if w.order.Passive || w.currentGang().CheckpointError() != "" {
			t.Errorf("every %v: with all handlers, the order is %+v: %q", every, w.order, w.currentGang().CheckpointError())
		}
	}
}

func TestPeriodicSignal_WaitsForASilentMemberAndKeepsItsInterval(t *testing.T) {
	for every, due := range map[time.Duration]bool{2 * time.Second: true, time.Hour: false} {
		w := startOrdinaryProgram(t, func(s *gang.Spec) { s.Checkpoint.Every = every })
		w.until(2, "the first save order", func() bool { return w.members[0] != nil && w.members[1] != nil })
		w.reportStatus(0, hasHandler)
		w.runFor(w.currentGang().Spec().StallTimeout() + 2*saveBackoff)
		if !w.order.Passive {
			t.Errorf("every %v: the program was signalled although a member has not reported", every)
		}
		w.installHandlers()
		if w.order.Passive == due || w.currentGang().CheckpointError() != "" {
			t.Errorf("every %v: the order is %+v: %q", every, w.order, w.currentGang().CheckpointError())
		}
	}
}

func TestPeriodicSignal_EndsWhenAMemberHasFinished(t *testing.T) {
	for _, laneIdle := range []time.Duration{0, time.Hour} {
		for _, hadHandler := range []bool{false, true} {
			w := newPassiveWorld(t, func(*gang.Spec) {})
			w.laneIdle = laneIdle
			w.reportStatus(0, hasHandler)
			if hadHandler {
				w.reportStatus(1, hasHandler)
			}
			g := w.currentGang()
			last := w.order
			w.succeed(w.members[1])
			w.runFor(firstPollDelay)
			if mentions(g.CheckpointError(), "has finished") {
				t.Errorf("lane_idle %v, handler %t: member 0 had no time to finish too: %q", laneIdle, hadHandler, g.CheckpointError())
			}
			w.runFor(3 * g.Spec().StallTimeout())
			if w.order != last || g.State() != gang.Running || !mentions(g.CheckpointError(), "member 1 has finished") {
				t.Errorf("lane_idle %v, handler %t: %s, with the order %+v: %q", laneIdle, hadHandler, g.State(), w.order, g.CheckpointError())
			}
			w.failAttempt(w.members[0], "crashed")
			w.until(2, "the next attempt", func() bool { w.tickFor(time.Second); return g.Attempt() == 2 })
			if g.CheckpointError() != "" {
				t.Errorf("lane_idle %v, handler %t: the next attempt has the error %q", laneIdle, hadHandler, g.CheckpointError())
			}
		}
	}
}

func TestMixedHandlers_AreReportedUntilAllHaveOne(t *testing.T) {
	w := newPassiveWorld(t, func(s *gang.Spec) { s.Checkpoint.Every = time.Hour })
	w.reportStatus(0, msg.KeeperSaveStatus{HasHandler: true, Waiting: "config.json changed"})
	w.runFor(ordinaryInterval)
	g := w.currentGang()
	w.reportStatus(0, hasHandler)
	if !mentions(g.CheckpointError(), "other ranks do") {
		t.Errorf("checkpoint error: %q", g.CheckpointError())
	}
	w.reportStatus(1, hasHandler)
	if g.CheckpointError() != "" || g.CheckpointWarning() != "" {
		t.Errorf("error %q, warning %q", g.CheckpointError(), g.CheckpointWarning())
	}
}

func TestMissingHandler_IsReportedWhenAPauseNeedsASave(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	w.must(w.requestStop(w.currentGang().ID(), defaultPause))
	w.reportStatus(0, noHandler)
	w.reportStatus(1, noHandler)
	if g := w.currentGang(); !mentions(g.CheckpointError(), noHandler.Unhandled) || g.CheckpointWarning() != "" {
		t.Errorf("error %q, warning %q", g.CheckpointError(), g.CheckpointWarning())
	}
}

func TestExitOnPeriodicSignal_RestartsAndBacksOff(t *testing.T) {
	type exit struct {
		saves bool
		next  time.Duration // the time from the next attempt's start until its first checkpoint signal
	}
	for name, exits := range map[string][]exit{
		"always saves":         {{true, 20 * time.Second}, {true, 40 * time.Second}},
		"the first save fails": {{false, 20 * time.Second}, {true, 40 * time.Second}},
		"later saves fail":     {{true, 20 * time.Second}, {false, 40 * time.Second}, {false, 80 * time.Second}},
		"never saves":          {{false, 20 * time.Second}, {false, longestInterval}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBarrierWorld(t, 10*time.Second, 0)
			g := w.currentGang()
			saved := false
			for i, e := range exits {
				for member, k := range w.members {
					w.post(string(k.lane), msg.KeeperInterrupted{Keeper: k.id(), Run: k.run})
					w.reportStatus(member, msg.KeeperSaveStatus{Written: e.saves, Exited: true})
				}
				w.until(1, "the next attempt", func() bool { return g.Attempt() == i+2 && g.State() == gang.Running })
				saved = saved || e.saves
				if (g.ResumeCheckpoint() != nil) != saved || g.Failures() != 0 {
					t.Errorf("attempt %d resumed from %v after %d failures", g.Attempt(), g.ResumeCheckpoint(), g.Failures())
				}
				w.until(1, "the first save order", func() bool { return w.members[0].run == g.Run() && w.members[1].run == g.Run() })
				w.installHandlers()
				if mentions(g.CheckpointError(), "no periodic checkpoint signal") != (e.next == longestInterval) {
					t.Errorf("attempt %d: checkpoint error %q", g.Attempt(), g.CheckpointError())
				}
				w.jump(g.RunBegan().Add(e.next - time.Second).Sub(w.now))
				if !w.order.Passive {
					t.Errorf("attempt %d was signalled before %v", g.Attempt(), e.next)
				}
				w.jump(time.Second)
				if w.order.Passive {
					t.Fatalf("attempt %d was not signalled after %v", g.Attempt(), e.next)
				}
			}
			last := g.Attempt()
			k := w.members[0]
			w.send(msg.KeeperError{Keeper: k.id(), Run: k.run, Class: "exit", Retryable: true})
			w.until(1, "the retry", func() bool { return g.Attempt() > last && g.State() == gang.Running })
			if mentions(g.CheckpointError(), "no periodic checkpoint signal") {
				t.Errorf("after a failure: %q", g.CheckpointError())
			}
		})
	}
}

func TestMaxRun_WaitsBrieflyForALastCheckpoint(t *testing.T) {
	answer := firstSave(10 * time.Second)
	answer.Answered = true
	for _, written := range []bool{true, false} {
		w := newBarrierWorld(t, time.Hour, 5*time.Second)
		w.reportStatus(0, msg.KeeperSaveStatus{Written: written})
		w.reportStatus(1, msg.KeeperSaveStatus{Evidence: answer, Signalled: true})
		w.runFor(2 * maxRunGrace)
		if rec := w.currentGang().Record(); rec.State != gang.Failed || (len(rec.Saved) == 1) != written || !w.order.Urgent {
			t.Errorf("written=%t: %s with %v after %+v", written, rec.State, rec.Saved, w.order)
		}
	}
}

func TestPreemption_DoesNotShortenTheWaitForAnOwnSave(t *testing.T) {
	w := newPassiveWorld(t, func(*gang.Spec) {})
	w.saveUnprompted(0)
	w.preemptAndReport(msg.KeeperSaveStatus{Written: true, Evidence: firstSave(10 * time.Second)}, noHandler)
	g := w.currentGang()
	w.until(2, "the stop", func() bool { return g.State() != gang.Running })
	if len(g.SavedCheckpoints()) != 1 || !mentions(g.CheckpointError(), "more files") {
		t.Errorf("checkpoints %v: %q", g.SavedCheckpoints(), g.CheckpointError())
	}
}

func TestPreemption_WaitsOnlyForASaveThatIsRequestedOrInProgress(t *testing.T) {
	for name, c := range map[string]struct {
		signalled, declined bool
		quiet               time.Duration
		waits               bool
	}{
		"quiet":       {quiet: 12 * time.Second},
		"declined":    {signalled: true, declined: true, quiet: 12 * time.Second},
		"requested":   {signalled: true, quiet: 12 * time.Second, waits: true},
		"in progress": {waits: true},
	} {
		w := newPassiveWorld(t, func(*gang.Spec) {})
		w.runFor(time.Minute)
		status := msg.KeeperSaveStatus{
			Written: true, Waiting: "rank 1: no new file", Signalled: c.signalled, SettledFor: c.quiet,
			Evidence: &saves.Report{Settle: time.Second, Changed: 1, Declined: c.declined},
		}
		w.preemptAndReport(status, status)
		if waits := w.currentGang().State() == gang.Running; waits != c.waits {
			t.Errorf("%s: preemptor waits = %t, want the opposite", name, waits)
		}
	}
}

func TestFatalSignal_SpendsNoRetryAndIsNotSentAgain(t *testing.T) {
	const signal = 10
	for _, order := range []string{"killed exited", "killed peer", "peer killed", "killed saved"} {
		w := newBarrierWorld(t, 10*time.Second, 0)
		g := w.currentGang()
		first := w.members[0]
		second := w.members[1]
		for event := range strings.FieldsSeq(order) {
			switch event {
			case "killed":
				w.send(msg.KeeperInterrupted{Keeper: first.id(), Run: first.run, Signal: signal, Message: "rank 0 was killed"})
			case "peer":
				w.send(msg.KeeperError{Keeper: second.id(), Run: second.run, Class: "exit", Retryable: true})
			default:
				for member := range w.members {
					w.reportStatus(member, msg.KeeperSaveStatus{Signalled: true, Exited: true, Written: event == "saved"})
				}
			}
		}
		w.until(1, "the next attempt's first order", func() bool { return w.order.Run.Attempt == 2 })
		if order == "killed exited" && !mentions(g.CheckpointError(), "rank 0 was killed") {
			t.Errorf("checkpoint error: %q", g.CheckpointError())
		}
		withheld := order != "killed saved"
		why := g.Attempts()[0].Why
		if g.Failures() != 0 || (w.order.WithheldSignals == 1<<signal) != withheld || mentions(why, "does not handle") != withheld {
			t.Errorf("%s: %d failures, withheld %b: %s", order, g.Failures(), w.order.WithheldSignals, why)
		}
	}
}
