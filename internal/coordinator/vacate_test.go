package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// stopOrders steps the core with an input, and returns the time limits of the resulting yield orders and the number
// of cancel orders. It does not deliver the orders to the keepers.
func (w *world) stopOrders(in msg.Input) (yields []time.Duration, cancels int) {
	out := w.core.Step(w.now, in)
	for _, b := range out.Batches {
		w.commit(b)
	}
	for _, a := range out.Actions {
		switch a := a.(type) {
		case msg.YieldRun:
			yields = append(yields, a.Within)
		case msg.CancelRun:
			cancels++
		}
	}
	return yields, cancels
}

func (w *world) cancelRequest(id gang.ID) msg.Input {
	return msg.CancelRequest{ID: id, Reply: len(w.answers) + 1}
}

func refusalBy(k *simKeeper) msg.Input {
	return msg.KeeperError{Keeper: k.id(), Run: k.run, Rank: k.firstRank, Class: "bad_params", Message: "too long", Refusal: true}
}

// nextIsWarm reports whether another gang of two members runs in the given lanes.
func (w *world) nextIsWarm(keepers []*simKeeper) bool {
	_, next := w.startGang(2, simSpec(16, 8))
	return slices.Contains(keepers, next[0]) && slices.Contains(keepers, next[1])
}

func runningPair(t *testing.T) (*world, gang.ID, []*simKeeper) {
	w := modelWorld(t, 2)
	w.runSteps = 1000
	id, keepers := w.startGang(2, simSpec(16, 8))
	return w, id, keepers
}

func TestVacate_CancelKeepsLanesWarm(t *testing.T) {
	w, id, keepers := runningPair(t)
	w.send(w.cancelRequest(id))
	w.await(id, gang.Cancelled)
	if !w.nextIsWarm(keepers) {
		t.Error("the next gang opened new lanes")
	}
}

func TestVacate_RefusalKeepsLanesWarm(t *testing.T) {
	w, id, keepers := runningPair(t)
	w.send(refusalBy(keepers[1]))
	w.await(id, gang.Failed)
	if rec := w.core.gangs.Get(id).Record(); rec.Why != "rank 8: bad_params: too long" || rec.Attempt != 1 || !w.nextIsWarm(keepers) {
		t.Errorf("wrong record, or the next gang opened new lanes: %+v", rec)
	}
}

func TestVacate_ExitAfterRefusalSpendsNoRetry(t *testing.T) {
	for retries, want := range []failure.Kind{failure.AfterRefusal, failure.RunnerFailed} {
		w, id, keepers := runningPair(t)
		k := keepers[0]
		w.send(refusalBy(k))
		w.await(id, gang.Failed)
		next, _ := w.startGang(2, simSpec(16, 8))
		g := w.core.gangs.Get(next)
		if want == failure.RunnerFailed {
			w.send(msg.KeeperStep{Keeper: k.id(), Run: k.run, N: 1000, RankStep: msg.RankStep{Rank: k.firstRank, I: 1}})
		}
		w.send(msg.KeeperRankExit{Keeper: k.id(), Run: k.run, Rank: k.firstRank})
		if g.Failure() != want || g.Failures() != retries {
			t.Errorf("failure %q, %d retries; want %q", g.Failure(), g.Failures(), want)
		}
	}
}

func TestVacate_OtherFatalErrorsCloseAllLanes(t *testing.T) {
	w, _, keepers := runningPair(t)
	if yields, cancels := w.stopOrders(msg.KeeperError{Keeper: keepers[0].id(), Run: keepers[0].run, Class: "internal"}); len(yields) > 0 || cancels != 2 {
		t.Errorf("yields %v, %d cancels", yields, cancels)
	}
}

func TestVacate_CancelShortensAYield(t *testing.T) {
	for name, first := range map[string]func(*simKeeper) msg.Input{
		"refusal": refusalBy,
		"lost peer": func(k *simKeeper) msg.Input {
			return msg.KeeperError{Keeper: k.id(), Run: k.run, Class: msg.ClassPeerLost}
		},
	} {
		w, id, keepers := runningPair(t)
		slow, _ := w.stopOrders(first(keepers[0]))
		prompt, cancels := w.stopOrders(w.cancelRequest(id))
		if !slices.Equal(slow, []time.Duration{0, 0}) || !slices.Equal(prompt, []time.Duration{promptYield, promptYield}) || cancels > 0 {
			t.Errorf("%s: yields %v, then %v and %d cancels", name, slow, prompt, cancels)
		}
	}
}

func TestVacate_ReconnectRepeatsTheLimit(t *testing.T) {
	w, id, keepers := runningPair(t)
	w.stopOrders(w.cancelRequest(id))
	k := keepers[0]
	yields, _ := w.stopOrders(msg.KeeperAdmit{Keeper: k.id(), State: k.state, Run: k.run, Term: k.term, Protocol: gang.LinkProtocol})
	if !slices.Equal(yields, []time.Duration{promptYield}) {
		t.Errorf("yields %v", yields)
	}
}

func TestVacate_FailoverDuringACancelStopsTheWork(t *testing.T) {
	w, id, keepers := runningPair(t)
	w.stopOrders(w.cancelRequest(id))
	w.yieldRun(keepers[0], msg.YieldRun{Run: keepers[0].run}) // only one order arrived
	w.failOver()
	w.await(id, gang.Cancelled)
	if len(w.keepers) > 0 || len(w.manifest) > 0 {
		t.Errorf("keepers %v, results %v", w.keepers, w.manifest)
	}
}

func TestVacate_CancelKillsWhereItCannotYield(t *testing.T) {
	for name, prepare := range map[string]func(*world, *gang.Spec){
		"protocol none": func(w *world, _ *gang.Spec) { w.noProtocol = true },
		"reuse never":   func(_ *world, s *gang.Spec) { s.Reuse = gang.ReuseNever },
	} {
		w := modelWorld(t, 1)
		spec := simSpec(8, 8)
		w.runSteps = 1000
		prepare(w, &spec)
		id, _ := w.startGang(2, spec)
		if yields, cancels := w.stopOrders(w.cancelRequest(id)); len(yields) > 0 || cancels != 1 {
			t.Errorf("%s: yields %v, %d cancels", name, yields, cancels)
		}
	}
}

func TestVacate_CancelAtTheBarrierKeepsReadyLanes(t *testing.T) {
	w := modelWorld(t, 2)
	w.await(w.submit(simSpec(8, 8)), gang.Succeeded)
	warm := w.keepersInOrder()[0]
	id := w.submit(simSpec(16, 8))
	w.await(id, gang.Launching)
	w.send(w.cancelRequest(id))
	w.await(id, gang.Cancelled)
	if _, next := w.startGang(2, simSpec(8, 8)); next[0] != warm {
		t.Errorf("the next gang runs in %s, want %s", next[0].lane, warm.lane)
	}
}

func TestVacate_CancelDuringADownloadKeepsTheLane(t *testing.T) {
	w := modelWorld(t, 1)
	w.runSteps = 1000
	w.slowPrefetch = true
	spec := checkpointedSpec("production", 8, 8)
	spec.Checkpoint.Every = time.Second
	id, keepers := w.startGang(2, spec)
	g := w.core.gangs.Get(id)
	k := keepers[0]
	w.until(2, "a checkpoint", func() bool { return g.NewestCheckpoint() != nil })
	w.send(msg.KeeperError{Keeper: k.id(), Run: k.run, Class: msg.ClassPeerLost})
	w.until(2, "the download", func() bool { return g.Attempt() == 2 && g.Lanes()[0].Prefetching() })
	w.send(w.cancelRequest(id))
	w.await(id, gang.Cancelled)
	if _, next := w.startGang(2, simSpec(8, 8)); next[0] != k {
		t.Errorf("the next gang runs in %s, want %s", next[0].lane, k.lane)
	}
}

func TestVacate_MaxRunKeepsLanesWarm(t *testing.T) {
	w := modelWorld(t, 2)
	spec := simSpec(16, 8)
	w.runSteps = 1000
	spec.MaxRun = 2 * time.Second
	id, keepers := w.startGang(2, spec)
	w.await(id, gang.Failed)
	if !w.nextIsWarm(keepers) {
		t.Error("the next gang opened new lanes")
	}
}

func TestVacate_ALaneThatDiedIdleSpendsNoRetry(t *testing.T) {
	for _, dispatched := range []bool{false, true} {
		w := modelWorld(t, 1)
		spec := simSpec(8, 8)
		spec.InfraRetries = 0
		w.await(w.submit(spec), gang.Succeeded)
		k := w.keepersInOrder()[0]
		delete(w.keepers, k.lane) // the keeper is killing its inference engine, which the leader does not know yet
		g := w.core.gangs.Get(w.submit(spec))
		w.await(g.ID(), gang.Launching)
		if dispatched {
			w.send(msg.KeeperError{Keeper: k.id(), Run: g.Run(), Class: "dispatch", Retryable: true})
		}
		w.endKeeper(k, msg.KeeperClosed{Keeper: k.id(), Reason: "rank 0 exited while the lane was idle"})
		w.await(g.ID(), gang.Succeeded)
		if rec := g.Record(); rec.Failures > 0 || len(rec.Avoid) > 0 || rec.Attempts[0].Failure != string(failure.LaneEnded) {
			t.Errorf("dispatched %t: %+v", dispatched, rec)
		}
	}
}
