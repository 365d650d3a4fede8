package coordinator

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func (w *world) reportPause(since time.Time, keepers ...*simKeeper) {
	for _, k := range keepers {
		k.replay = append(k.replay, msg.KeeperPaused{Keeper: k.id(), Run: k.run, Since: since})
	}
}

// pauseFor has the agents away for so long that the keepers pause, and waits until they resume.
func (w *world) pauseFor(d time.Duration, keepers []*simKeeper) {
	w.reportPause(w.now, keepers...)
	w.now = w.now.Add(d)
	w.restart(2)
	w.until(2, "the order to resume", func() bool { return !slices.ContainsFunc(keepers, func(k *simKeeper) bool { return !k.resumed }) })
	for _, k := range keepers {
		k.replay, k.resumed = k.replay[:len(k.replay)-1], false
	}
}

func TestPause_DoesNotCountAsRunTime(t *testing.T) {
	w := autonomousWorld(t, 2)
	w.writesVolume = true
	spec := simSpec(16, 8)
	spec.MaxRun = 10 * time.Minute
	id, keepers := w.running(2, spec)
	w.pauseFor(time.Hour, keepers)
	w.pauseFor(time.Hour, keepers)
	w.restart(2)
	w.pass(5 * time.Second)
	w.wantRunning(id)
	if ran := w.core.gangs.Get(id).RanFor(w.now); ran < 0 || ran > time.Minute {
		t.Errorf("it has run for %s", ran)
	}
	if got, want := keepers[0].maxRun, 2*time.Hour+spec.MaxRun; got < want || got > want+time.Minute {
		t.Errorf("the keeper stops it %s after its start, want %s", got, want)
	}
}

func TestPause_AProgramsOwnTimeoutSpendsNoRetry(t *testing.T) {
	for later, want := range map[time.Duration]int{0: 0, 6 * time.Minute: 1} {
		w := autonomousWorld(t, 2)
		w.writesVolume = true
		id, keepers := w.running(2, simSpec(8, 8))
		w.pauseFor(time.Hour, keepers)
		w.pass(later)
		w.tell(msg.KeeperError{Keeper: keepers[0].id(), Run: keepers[0].run, Class: gang.ClassExit, Retryable: true})
		w.runSteps = 5
		w.succeedsIn(id, 2)
		w.wantFailures(id, want)
		if kind := w.core.View().Gang(id).Attempts[0].Failure; (string(kind) == string(failure.LeaderUnavailable)) != (want == 0) {
			t.Errorf("a crash %s after the pause is %s", later, kind)
		}
	}
}

func TestPause_ALostLaneNeverResumes(t *testing.T) {
	w := autonomousWorld(t, 2)
	w.writesVolume = true
	id, keepers := w.running(2, simSpec(8, 8))
	k := keepers[0]
	w.disconnect(k)
	w.until(2, "the next attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
	w.heal(k)
	w.tell(msg.KeeperPaused{Keeper: k.id(), Run: k.run, Since: w.now})
	w.until(2, "its end", func() bool { return w.keepers[k.lane] == nil })
	if k.resumed {
		t.Error("it was resumed beside its successor")
	}
}

func TestPause_AnUnrecordedAttemptYieldsToItsGang(t *testing.T) {
	w := ready(t, 700, 2, 2)
	id, keepers := w.forgetAttempt()
	w.stillRun(keepers)
	w.tell(msg.KeeperPaused{Keeper: keepers[0].id(), Run: keepers[0].run, Since: w.now})
	w.until(2, "its end", func() bool { return w.keepers[keepers[0].lane] != keepers[0] })
	w.succeedsIn(id, 1)
	if keepers[0].resumed {
		t.Error("it was resumed, although a later attempt may have run")
	}
}

func TestWritableBinds_DelayTheSuccessor(t *testing.T) {
	for bind, shared := range map[gang.Volume]bool{
		{Source: "/nfs/runs", Destination: "/runs"}:                 true,
		{Source: "/nfs/data", Destination: "/data", ReadOnly: true}: false,
		{Source: "local/out", Destination: "/out"}:                  false,
	} {
		w := autonomousWorld(t, 4)
		spec := simSpec(16, 8)
		spec.Overrides = &gang.Overrides{Jobspec: &gang.Jobspec{Binds: []gang.Volume{bind}}}
		id, keepers := w.running(2, spec)
		w.disconnect(keepers[1])
		w.tell(msg.KeeperError{Keeper: keepers[0].id(), Run: keepers[0].run, Class: msg.ClassPeerLost, Retryable: true})
		paused := w.now.Add(2 * time.Minute)
		w.until(2, "the next attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
		if w.now.After(paused) != shared {
			t.Errorf("%+v: the successor began %s after the cut-off member's lease ended", bind, w.now.Sub(paused))
		}
	}
}

// resubmitForgotten restores a snapshot from before a running gang, and repeats its request, as a handle does.
func (w *world) resubmitForgotten() (gang.ID, []*simKeeper) {
	snapshot, spec := maps.Clone(w.kv), simSpec(8, 8)
	spec.Submission = &gang.Submission{Key: "job", Digest: "d", Nonce: "n"}
	w.runSteps = 1 << 30
	_, keepers := w.running(2, spec)
	w.now = w.now.Add(time.Second)
	w.setBack(snapshot)
	return w.submit(spec), keepers
}

func TestStrays_AResubmittedGangWaitsForItsUnrecordedAttempt(t *testing.T) {
	w := ready(t, 700, 2, 2)
	id, keepers := w.resubmitForgotten()
	w.stillRun(keepers)
	if s := w.core.View().Gang(id); id == keepers[0].run.Gang || s.Attempt != 0 || !mentions(s.Reason, "doctor -fix") {
		t.Errorf("beside a free node, %s is %s in attempt %d: %s", id, s.State, s.Attempt, s.Reason)
	}
	w.succeedsIn(id, 1)
}

func TestStrays_CancellingAResubmittedGangStopsItsUnrecordedAttempt(t *testing.T) {
	w := ready(t, 700, 2, 2)
	id, _ := w.resubmitForgotten()
	w.tell(msg.CancelRequest{ID: id})
	w.until(2, "nothing is left", func() bool { return len(w.jobs)+len(w.keepers) == 0 })
}
