package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

const longStop = 5 * time.Minute

// slowStopWorld returns a world in which gang id has used nearly all of its stop_timeout, and gang next needs its
// GPUs. k is the keeper of the stopping gang.
func slowStopWorld(t *testing.T, cause string) (w *world, k *simKeeper, id, next gang.ID) {
	w = modelWorld(t, 1)
	w.runSteps = 1000
	first, second := simSpec(8, 8), simSpec(8, 8)
	switch cause {
	case "max_run":
		first.MaxRun = 2 * time.Second
	case "preemption":
		first.Tier = "background"
		second.Tier = "interactive"
	}
	id, keepers := w.startGang(2, first)
	k = keepers[0]
	k.hung = true
	w.send(msg.KeeperAdmit{Keeper: k.id(), State: k.state, Run: k.run, Term: k.term, Protocol: gang.LinkProtocol, StopTimeout: longStop})
	next = w.submit(second)
	if cause == "cancel" {
		w.send(w.cancelRequest(id))
	}
	w.until(2, "the lane is ordered to yield", w.core.lanes.Get(k.lane).Yielding)
	w.tickFor(longStop - time.Second)
	if !w.state(id).Placed() || w.state(next) != gang.Queued {
		t.Fatalf("during the stop, the gangs are %s and %s", w.state(id), w.state(next))
	}
	return w, k, id, next
}

func TestStopTimeout_TheNextGangWaitsAndStarts(t *testing.T) {
	for _, cause := range []string{"cancel", "max_run", "preemption"} {
		for name, end := range map[string]func(*world, *simKeeper){
			"answer": nil,
			"retire": func(w *world, k *simKeeper) {
				w.send(msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeYielded, Closing: true})
			},
			"exit":     func(w *world, k *simKeeper) { w.send(msg.KeeperRankExit{Keeper: k.id(), Run: k.run}) },
			"failover": func(w *world, _ *simKeeper) { w.failOver() },
		} {
			t.Run(cause+"/"+name, func(t *testing.T) {
				w, k, id, next := slowStopWorld(t, cause)
				if end == nil {
					k.hung = false
					w.yieldRun(k, msg.YieldRun{Run: k.run})
				} else {
					end(w, k)
					w.runFor(closeWithin / 2)
					if w.state(next) != gang.Queued {
						t.Fatalf("the next gang is %s while processes remain", w.state(next))
					}
					w.unhang(k)
				}
				w.await(next, gang.Running)
				if warm := w.core.gangs.Get(next).Members()[0].Lane == k.lane; warm != (end == nil) {
					t.Errorf("warm start: %t", warm)
				}
				if rec := w.core.gangs.Get(id).Record(); rec.Failures > 0 || len(rec.Avoid) > 0 || rec.GPUMillis < 8*(longStop-time.Second).Milliseconds() {
					t.Errorf("the stop was blamed on something, or not charged: %+v", rec)
				}
			})
		}
	}
}

func TestStopTimeout_ALaneThatOutlivesItIsAbandoned(t *testing.T) {
	w, _, id, next := slowStopWorld(t, "cancel")
	w.tickFor(closeWithin + 2*time.Second)
	if w.state(id) != gang.Cancelled || w.state(next) != gang.Queued {
		t.Errorf("the gangs are %s and %s", w.state(id), w.state(next))
	}
}
