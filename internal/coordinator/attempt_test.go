package coordinator

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// An attempt's logs are found through its allocations, even after Nomad has dropped the lanes. The gang's record
// therefore lists each attempt's allocations, starting with the member that caused the failure.
func TestAttempts_RecordTheirAllocations(t *testing.T) {
	w := readyWorld(t, 31, 4, 2)
	id := w.submit(simSpec(16, 8))
	allocations := func() (of [2]string) {
		for i, m := range w.core.gangs.Get(id).Members() {
			of[i] = w.core.lanes.Get(m.Lane).Allocation()
		}
		return of
	}
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	first := allocations()
	startTime := w.core.gangs.Get(id).Times().Decided
	started := w.core.gangs.Get(id).Times().Started
	k := w.keepers[w.core.gangs.Get(id).Members()[1].Lane]
	w.send(msg.KeeperRankExit{Keeper: k.id(), Run: k.run, Rank: 11, Message: "signal: killed"})
	ended := gang.Millis(w.now)
	w.until(2, "second attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 && w.state(id) == gang.Running })
	second := allocations()
	if at := w.core.gangs.Get(id).Times(); at.Queued < ended || at.Queued > at.Decided {
		t.Errorf("attempt 1 ended at %d, and the gang was requeued at %d and placed at %d; want that order", ended, at.Queued, at.Decided)
	}
	w.until(2, "nothing left", func() bool { return w.state(id) == gang.Succeeded && w.core.lanes.Count() == 0 })
	s := w.statusOf(w.core.gangs.Get(id), true)
	if len(s.Attempts) != 2 {
		t.Fatalf("attempts = %+v, want 2", s.Attempts)
	}
	a, b := s.Attempts[0], s.Attempts[1]
	if a.N != 1 || a.Decided != startTime || a.Started != started || a.Ended != ended || !strings.Contains(a.Why, "rank 11 on client-") {
		t.Errorf("attempt 1 is recorded as %+v", a)
	}
	if len(a.Members) != 2 || a.Members[0].Member != 1 || a.Members[0].NodeName != "client-"+k.node.id[5:] ||
		a.Members[0].Allocation != first[1] || a.Members[1].Allocation != first[0] {
		t.Errorf("attempt 1 has the members %+v, want the allocations %v with member 1 first", a.Members, first)
	}
	if b.N != 2 || b.Why != "" || b.Ended < b.Started || len(b.Members) != 2 || b.Members[0].Allocation != second[0] || b.Members[1].Allocation != second[1] {
		t.Errorf("attempt 2 is recorded as %+v, want the allocations %v", b, second)
	}
	for i, m := range s.Lanes {
		if m.LaneState != string(gang.LaneClosed) || m.Allocation != second[i] {
			t.Errorf("member %d is shown as %+v", i, m)
		}
	}
	if listed := w.statusOf(w.core.gangs.Get(id), false); listed.Attempts != nil {
		t.Errorf("the short status has the attempts %+v, want none", listed.Attempts)
	}
}

// An attempt whose lanes never opened has no logs, but the record still has its placement. The gang counts as queued
// from the end of its backoff.
func TestAttempts_AreRecordedWithoutAllocations(t *testing.T) {
	w := readyWorld(t, 32, 2, 2)
	id := w.submit(simSpec(8, 8))
	lane := w.core.gangs.Get(id).Members()[0].Lane
	w.calls = map[string][]msg.Action{}
	w.send(msg.LaneOpened{Lane: lane, Err: errors.New("no quota")})
	rec := w.core.gangs.Get(id).Record()
	if len(rec.Attempts) != 1 || rec.Attempts[0].Started != 0 || len(rec.Attempts[0].Members) != 1 || rec.Attempts[0].Members[0].Allocation != "" {
		t.Fatalf("attempts = %+v, want one that never started and has no allocation", rec.Attempts)
	}
	if rec.State != gang.Queued || rec.Times.Queued != gang.Millis(w.now.Add(failure.NomadPause)) {
		t.Errorf("the gang is %s, and was requeued at %d; want a backoff of %s from %d", rec.State, rec.Times.Queued, failure.NomadPause, gang.Millis(w.now))
	}
}

// A replay needs the time after the gang has been requeued, which replaces Times.Queued.
func TestAttempts_KeepTheEndOfTheirBackoff(t *testing.T) {
	w := readyWorld(t, 32, 2, 2)
	id := w.submit(simSpec(8, 8))
	lane := w.core.gangs.Get(id).Members()[0].Lane
	w.calls = map[string][]msg.Action{}
	w.send(msg.LaneOpened{Lane: lane, Err: errors.New("no quota")})
	want := gang.Millis(w.now.Add(failure.NomadPause))
	w.wantSuccessInAttempt(id, 2)
	if attempts := w.core.gangs.Get(id).Record().Attempts; attempts[0].Queued != 0 || attempts[1].Queued != want {
		t.Errorf("attempts = %+v, want only the second to have been queued, at %d", attempts, want)
	}
}

// No lane can be opened during a Nomad outage. That spends none of a gang's retries, and attempts are rate-limited.
func TestNomadOutage_SpendsNoRetry(t *testing.T) {
	w := readyWorld(t, 34, 2, 2)
	spec := simSpec(8, 8)
	spec.InfraRetries = 0
	id := w.submit(spec)
	tries := 0
	for range 3600 {
		if rec := w.core.gangs.Get(id).Record(); rec.State == gang.Launching {
			tries++
			w.calls = map[string][]msg.Action{}
			w.send(msg.LaneOpened{Lane: rec.Members[0].Lane, Err: errors.New("no server answers")})
		}
		w.now = w.now.Add(time.Second)
		w.send(msg.Tick{})
	}
	if rec := w.core.gangs.Get(id).Record(); rec.State.Terminal() || rec.Failures > 0 || len(rec.Avoid) > 0 || tries < 100 || tries > 400 {
		t.Errorf("after an hour and %d attempts the gang is %s with %d failures, and avoids %v: %s", tries, rec.State, rec.Failures, rec.Avoid, rec.Why)
	}
}

// An operator stops a member, and a peer reports the loss first. That spends none of the gang's retries.
func TestJobStop_SpendsNoRetryWhenAPeerReportsFirst(t *testing.T) {
	for _, retries := range []int{0, 3} {
		for name, stop := range map[string]func(*world, *simKeeper){
			"the keeper reports the run's end": func(w *world, k *simKeeper) {
				w.send(msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeTaskStopped, Message: "Nomad stopped the task"})
			},
			"the keeper closes": func(w *world, k *simKeeper) {
				w.send(msg.KeeperClosed{Keeper: k.id(), Reason: "Nomad stopped the task", ByNomad: true})
			},
			"the Nomad job is removed": func(w *world, k *simKeeper) { w.send(msg.LaneJobRemoved{Lane: k.lane}) },
		} {
			t.Run(fmt.Sprintf("%s, infra_retries %d", name, retries), func(t *testing.T) {
				w := readyWorld(t, 33, 4, 2)
				spec := simSpec(16, 8)
				spec.InfraRetries = retries
				id := w.submit(spec)
				w.until(2, "running", func() bool { return w.state(id) == gang.Running })
				members := w.core.gangs.Get(id).Members()
				peer := w.keepers[members[0].Lane]
				stopped := w.keepers[members[1].Lane]
				w.send(msg.KeeperError{Keeper: peer.id(), Run: peer.run, Rank: 2, Class: msg.ClassPeerLost, Retryable: true, Message: "rank 9 is gone"})
				stop(w, stopped)
				w.until(2, "second attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
				rec := w.core.gangs.Get(id).Record()
				if rec.Failures != 0 || len(rec.Avoid) != 0 || !strings.Contains(rec.Why, "member 1 on "+w.core.nodes.Name(stopped.node.id)+" was stopped through Nomad") {
					t.Errorf("failures %d, avoids %v, why %q", rec.Failures, rec.Avoid, rec.Why)
				}
				if a := rec.Attempts[0]; a.Why != rec.Why || a.Members[0].Member != 1 {
					t.Errorf("the attempt is recorded as %+v", a)
				}
				w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
			})
		}
	}
}

// A purge by gangd itself must not be mistaken for an operator stopping the job.
func TestJobStop_IsNotInferredFromOwnPurge(t *testing.T) {
	w := readyWorld(t, 34, 4, 2)
	id := w.submit(simSpec(16, 8))
	w.until(2, "running", func() bool { return w.state(id) == gang.Running })
	members := w.core.gangs.Get(id).Members()
	peer, other := w.keepers[members[0].Lane], w.keepers[members[1].Lane]
	w.send(msg.KeeperError{Keeper: peer.id(), Run: peer.run, Rank: 2, Class: msg.ClassPeerLost, Retryable: true, Message: "rank 9 is gone"})
	peer.hung = true
	w.core.stopper.loseLane(w.core.lanes.Get(other.lane), "its node is down")
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: other.job, Lane: other.lane, Allocation: other.alloc, Ended: true, Stopped: true}})
	if rec := w.core.gangs.Get(id).Record(); rec.Failures != 1 || strings.Contains(rec.Why, "through Nomad") {
		t.Errorf("failures %d, why %q", rec.Failures, rec.Why)
	}
}
