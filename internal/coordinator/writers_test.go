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

// pauseFor simulates an outage of all agents that lasts for d, in which the keepers pause their ranks. It then waits
// until the keepers resume.
func (w *world) pauseFor(d time.Duration, keepers []*simKeeper) {
	w.reportPause(w.now, keepers...)
	w.now = w.now.Add(d)
	w.restart(2)
	w.until(2, "the order to resume", func() bool { return !slices.ContainsFunc(keepers, func(k *simKeeper) bool { return !k.resumed }) })
	for _, k := range keepers {
		k.replay = k.replay[:len(k.replay)-1]
		k.resumed = false
	}
}

func TestPausedWriter_DoesNotCountAsRunTime(t *testing.T) {
	w := endlessWorld(t, 2)
	w.writesVolume = true
	spec := simSpec(16, 8)
	spec.MaxRun = 10 * time.Minute
	id, keepers := w.startGang(2, spec)
	w.pauseFor(time.Hour, keepers)
	w.pauseFor(time.Hour, keepers)
	w.restart(2)
	w.tickFor(5 * time.Second)
	w.wantRunning(id)
	if ran := w.core.gangs.Get(id).RanFor(w.now); ran < 0 || ran > time.Minute {
		t.Errorf("the gang has run for %s", ran)
	}
	if got, want := keepers[0].maxRun, 2*time.Hour+spec.MaxRun; got < want || got > want+time.Minute {
		t.Errorf("the keeper's max_run is %s, want %s", got, want)
	}
}

func TestPausedWriter_AProgramsOwnTimeoutSpendsNoRetry(t *testing.T) {
	for later, want := range map[time.Duration]int{0: 0, 6 * time.Minute: 1} {
		w := endlessWorld(t, 2)
		w.writesVolume = true
		id, keepers := w.startGang(2, simSpec(8, 8))
		w.pauseFor(time.Hour, keepers)
		w.tickFor(later)
		w.send(msg.KeeperError{Keeper: keepers[0].id(), Run: keepers[0].run, Class: gang.ClassExit, Retryable: true})
		w.runSteps = 5
		w.wantSuccessInAttempt(id, 2)
		w.wantFailures(id, want)
		if kind := w.core.View().Gang(id).Attempts[0].Failure; (string(kind) == string(failure.LeaderUnavailable)) != (want == 0) {
			t.Errorf("a crash %s after the pause is %s", later, kind)
		}
	}
}

func TestPausedWriter_ALostLaneNeverResumes(t *testing.T) {
	w := endlessWorld(t, 2)
	w.writesVolume = true
	id, keepers := w.startGang(2, simSpec(8, 8))
	k := keepers[0]
	w.disconnect(k)
	w.until(2, "the next attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
	w.endPartition(k)
	w.send(msg.KeeperPaused{Keeper: k.id(), Run: k.run, Since: w.now})
	w.until(2, "the keeper exits", func() bool { return w.keepers[k.lane] == nil })
	if k.resumed {
		t.Error("the lost lane was resumed while the next attempt runs")
	}
}

func TestOutputWarning_PassesToTheGangThatResumes(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	source := w.failGangWithCheckpoints()
	w.core.gangs.WarnOfOutput(source, "unflushed writes")
	if warning := w.core.View().Gang(w.submit(resumeSpec(source.ID()))).OutputWarning; !mentions(warning, "unflushed writes") {
		t.Errorf("the warning is %q", warning)
	}
}

func TestPausedWriter_AnUnrecordedAttemptYieldsToItsGang(t *testing.T) {
	w := readyWorld(t, 700, 2, 2)
	id, keepers := w.restoreBeforeAttempt()
	w.wantStillRunning(keepers)
	w.send(msg.KeeperPaused{Keeper: keepers[0].id(), Run: keepers[0].run, Since: w.now})
	w.until(2, "the keeper exits", func() bool { return w.keepers[keepers[0].lane] != keepers[0] })
	w.wantSuccessInAttempt(id, 1)
	if keepers[0].resumed {
		t.Error("the unrecorded attempt was resumed, although a later attempt may have run")
	}
}

func TestWritableBinds_DelayTheSuccessor(t *testing.T) {
	for bind, shared := range map[gang.Volume]bool{
		{Source: "/nfs/runs", Destination: "/runs"}:                 true,
		{Source: "/nfs/data", Destination: "/data", ReadOnly: true}: false,
		{Source: "local/out", Destination: "/out"}:                  false,
	} {
		w := endlessWorld(t, 4)
		spec := simSpec(16, 8)
		spec.Overrides = &gang.Overrides{Jobspec: &gang.Jobspec{Binds: []gang.Volume{bind}}}
		id, keepers := w.startGang(2, spec)
		w.disconnect(keepers[1])
		w.send(msg.KeeperError{Keeper: keepers[0].id(), Run: keepers[0].run, Class: msg.ClassPeerLost, Retryable: true})
		paused := w.now.Add(2 * time.Minute)
		w.until(2, "the next attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
		if w.now.After(paused) != shared {
			t.Errorf("%+v: the successor began %s after the cut-off member's lease ended", bind, w.now.Sub(paused))
		}
	}
}

// resubmitAfterRestore starts a gang, and restores a Consul snapshot from before its submission. It then submits the
// gang again with the same idempotency key, as a handle does.
func (w *world) resubmitAfterRestore() (gang.ID, []*simKeeper) {
	snapshot := maps.Clone(w.kv)
	spec := simSpec(8, 8)
	spec.Submission = &gang.Submission{Key: "job", Digest: "d", Nonce: "n"}
	w.runSteps = 1 << 30
	_, keepers := w.startGang(2, spec)
	w.now = w.now.Add(time.Second)
	w.restoreSnapshot(snapshot)
	return w.submit(spec), keepers
}

func TestStrays_AResubmittedGangWaitsForItsUnrecordedAttempt(t *testing.T) {
	w := readyWorld(t, 700, 2, 2)
	id, keepers := w.resubmitAfterRestore()
	w.wantStillRunning(keepers)
	if s := w.core.View().Gang(id); id == keepers[0].run.Gang || s.Attempt != 0 || !mentions(s.Reason, "doctor -fix") {
		t.Errorf("although a node is free, gang %s is %s in attempt %d: %s", id, s.State, s.Attempt, s.Reason)
	}
	w.wantSuccessInAttempt(id, 1)
}

func TestStrays_CancellingAResubmittedGangStopsItsUnrecordedAttempt(t *testing.T) {
	w := readyWorld(t, 700, 2, 2)
	id, _ := w.resubmitAfterRestore()
	w.send(msg.CancelRequest{ID: id})
	w.until(2, "nothing is left", func() bool { return len(w.jobs)+len(w.keepers) == 0 })
}

func TestPausedWriter_YieldsToASuccessorThatARestoreErased(t *testing.T) {
	for name, late := range map[string]bool{"the successor is paused too": false, "the successor reports late": true} {
		w := endlessWorld(t, 2)
		w.writesVolume = true
		id, keepers := w.startGang(2, simSpec(8, 8))
		old := keepers[0]
		snapshot := maps.Clone(w.kv)
		w.disconnect(old)
		w.reportPause(w.now, old)
		w.until(2, "attempt 2", func() bool { g := w.core.gangs.Get(id); return g.Attempt() == 2 && g.State() == gang.Running })
		next := w.keepers[w.core.gangs.Get(id).Lanes()[0].ID()]
		next.disconnected = late
		if !late {
			w.reportPause(w.now, next)
		}
		w.kv = snapshot
		w.restored = true
		old.disconnected = false
		old.node.silent = false
		w.restart(2)
		w.runFor(5 * time.Second)
		if late {
			w.endPartition(next)
		}
		w.runFor(time.Minute)
		if old.resumed || w.keepers[old.lane] == old && old.run.Attempt == 1 && old.state == msg.KeeperBusy {
			t.Errorf("%s: the first attempt was resumed, or still waits", name)
		}
	}
}

func TestPausedWriter_ThatNeverResumesKeepsItsMaxRun(t *testing.T) {
	for name, lose := range map[string]func(*world, *simKeeper){
		"a member cannot freeze": func(_ *world, k *simKeeper) {
			k.replay = append(k.replay, msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeLeaseExpired})
		},
		"all members were killed": func(w *world, _ *simKeeper) {
			for _, k := range w.keepers {
				delete(w.keepers, k.lane)
			}
		},
		"no member returns": func(w *world, _ *simKeeper) {
			for _, k := range w.keepers {
				k.disconnected = true
			}
		},
	} {
		for _, maxRun := range []time.Duration{10 * time.Minute, 65 * time.Minute} {
			w := endlessWorld(t, 4)
			w.writesVolume = true
			spec := simSpec(16, 8)
			spec.MaxRun = maxRun
			id, keepers := w.startGang(2, spec)
			w.reportPause(w.now, keepers...)
			lose(w, keepers[1])
			w.now = w.now.Add(time.Hour)
			w.restart(2)
			w.until(2, "the end of the attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 || w.state(id).Terminal() })
			if g := w.core.gangs.Get(id); g.State().Terminal() || g.RunTimeLeft() < maxRun-3*time.Minute {
				t.Errorf("%s: the gang is %s with %s of %s left: %s", name, g.State(), g.RunTimeLeft(), maxRun, g.Why())
			}
		}
	}
}

func TestPausedWriter_AnUncaughtTimeoutIsNotFatal(t *testing.T) {
	w := endlessWorld(t, 2)
	w.writesVolume = true
	id, keepers := w.startGang(2, simSpec(16, 8))
	w.pauseFor(time.Hour, keepers)
	w.send(msg.KeeperError{Keeper: keepers[0].id(), Run: keepers[0].run, Class: msg.ClassPeerLost, Retryable: true})
	w.send(msg.KeeperError{Keeper: keepers[1].id(), Run: keepers[1].run, Rank: 8, Class: "internal", Message: "TimeoutError"})
	w.runSteps = 5
	w.wantSuccessInAttempt(id, 2)
	w.wantFailures(id, 0)
}

func TestStrays_AnUnrecordedAttemptThatReportsLateDoesNotRunBesideItsGang(t *testing.T) {
	for late, survives := range map[time.Duration]bool{5 * time.Second: true, 30 * time.Second: false} {
		w := endlessWorld(t, 2)
		snapshot := maps.Clone(w.kv)
		spec := simSpec(8, 8)
		spec.Submission = &gang.Submission{Key: "job", Digest: "d", Nonce: "n"}
		_, keepers := w.startGang(2, spec)
		k := keepers[0]
		k.disconnected = true
		w.now = w.now.Add(time.Second)
		w.kv = snapshot
		w.restored = true
		w.restart(2)
		w.send(msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{k.lane}})
		var id gang.ID
		for second := range 40 {
			if time.Duration(second)*time.Second == late {
				k.disconnected = false
				w.reconnect(k)
			}
			if id == "" && w.core.step.Deciding() {
				id = w.submit(spec)
			}
			w.runFor(time.Second)
		}
		if runs := w.keepers[k.lane] == k; runs != survives || (w.state(id) == gang.Queued) != survives {
			t.Errorf("reported %s late: the unrecorded attempt runs = %t, and its gang is %s", late, runs, w.state(id))
		}
	}
}

func TestWriter_AnOrdinaryFailoverIsNoPause(t *testing.T) {
	w := endlessWorld(t, 2)
	w.writesVolume = true
	id, _ := w.startGang(2, simSpec(8, 8))
	w.runFor(5 * time.Minute)
	w.restart(2)
	w.send(msg.CancelRequest{ID: id})
	w.await(id, gang.Cancelled)
	if g := w.core.gangs.Get(id); g.RunMillis() < (5*time.Minute).Milliseconds() || g.Times().PausedMillis != 0 {
		t.Errorf("the gang ran for %d ms, and was paused for %d ms", g.RunMillis(), g.Times().PausedMillis)
	}
}

func TestWriter_LostWithItsLeaderIsChargedForItsRunTime(t *testing.T) {
	w := endlessWorld(t, 2)
	w.writesVolume = true
	spec := simSpec(8, 8)
	spec.MaxRun = time.Hour
	id, keepers := w.startGang(2, spec)
	w.tickFor(29 * time.Minute)
	w.disconnect(keepers[0])
	w.restart(2)
	w.until(2, "the next attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
	if left := w.core.gangs.Get(id).RunTimeLeft(); left < 28*time.Minute || left > 34*time.Minute {
		t.Errorf("after 29 minutes and a lease, the gang has %s of an hour left", left)
	}
}

func TestLostWriter_HasNoSuccessorWithoutRetries(t *testing.T) {
	w := endlessWorld(t, 2)
	w.writesVolume = true
	spec := simSpec(8, 8)
	spec.InfraRetries = 0
	id, keepers := w.startGang(2, spec)
	w.disconnect(keepers[0])
	w.await(id, gang.Failed)
	if w.core.gangs.Get(id).Attempt() != 1 {
		t.Error("the gang was restarted")
	}
}
