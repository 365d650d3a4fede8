package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// withWriter calls f with a writer whose term lasts until f returns.
func withWriter(t *testing.T, f func(h *harness, w *writer, inputs <-chan msg.Input)) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness()
		ctx, end := context.WithCancelCause(t.Context())
		inputs := make(chan msg.Input, maxInputs)
		w := newWriter(h.loop, &term{ctx: ctx, end: end, countFull: h.loop.cfg.Metrics.countFull, inputs: inputs}, &fakeTerm{harness: h})
		f(h, w, inputs)
		end(nil)
		w.calls.Wait()
		if len(w.lastCalls) > 0 {
			t.Errorf("the writer still tracks %d calls, want none", len(w.lastCalls))
		}
	})
}

// During a long Nomad outage, concurrent Nomad calls are limited, and calls to other services do not wait for them.
func TestCalls_AreLimitedPerService(t *testing.T) {
	withWriter(t, func(h *harness, w *writer, inputs <-chan msg.Input) {
		opening := make(chan struct{})
		h.openGate = opening
		for i := range maxCalls + 10 {
			w.perform(msg.OpenLane{Lane: gang.LaneID(fmt.Sprint(i)), Job: fmt.Sprint(i)})
		}
		synctest.Wait()
		w.perform(msg.Publish{Run: msg.Run{Gang: "sea-00000000", Attempt: 1}})
		synctest.Wait()
		h.withLock(func() {
			if h.inFlight != maxCalls || !slices.Equal(h.calls, []string{"publish gangs/sea-00000000.json"}) {
				t.Errorf("%d calls to Nomad are in flight, and the completed calls are %v", h.inFlight, h.calls)
			}
		})
		close(opening)
		synctest.Wait()
		if n := len(inputs); n != maxCalls+10+1 {
			t.Errorf("the core got %d results", n)
		}
	})
}

// Nomad reports a stray lane on each of its changes, even while purges are blocked.
func TestCalls_CoalesceRepeatedPurges(t *testing.T) {
	withWriter(t, func(h *harness, w *writer, inputs <-chan msg.Input) {
		purging := make(chan struct{})
		h.purgeGate = purging
		for range 100 {
			w.perform(msg.PurgeLane{Lane: "stray", Job: "gangd.ddim.n.stray"})
			synctest.Wait()
		}
		w.perform(msg.PurgeLane{Lane: "other", Job: "gangd.ddim.n.other"})
		close(purging)
		synctest.Wait()
		// The stray is purged twice, because the first purge had started and may have missed later changes.
		if n := len(inputs); n != 3 {
			t.Errorf("%d jobs are purged: %v", n, h.calls)
		}
	})
}

// A leader that was paused may retry actions that its successor has abandoned.
func TestWriter_DeposedLeaderPerformsNoFencedActions(t *testing.T) {
	for _, a := range []msg.Action{
		msg.Publish{Run: msg.Run{Gang: "sea-00000000", Attempt: 1}}, msg.DropSaved{Gang: "sea-00000000"}, msg.PurgeLane{Lane: "l", Job: "gangd.ddim.n.l"},
		msg.RefuseLane{},
	} {
		withWriter(t, func(h *harness, w *writer, inputs <-chan msg.Input) {
			h.commitErr = errors.New("another agent leads")
			err := w.write([]msg.Effects{{Actions: []msg.Action{a}}})
			synctest.Wait()
			if err == nil || len(h.calls)+len(inputs) > 0 {
				t.Errorf("%T without the lock: error %v, completed calls %v; want an error and no calls", a, err, h.calls)
			}
		})
	}
}

func TestCalls_EndWithTheirTerm(t *testing.T) {
	withWriter(t, func(h *harness, w *writer, _ <-chan msg.Input) {
		opening := make(chan struct{})
		h.openGate = opening
		for i := range 3 * maxCalls {
			w.perform(msg.OpenLane{Lane: gang.LaneID(fmt.Sprint(i % (2 * maxCalls))), Job: fmt.Sprint(i)})
		}
		synctest.Wait()
		w.term.end(context.Canceled)
		close(opening)
		synctest.Wait()
		if len(h.calls) != maxCalls {
			t.Errorf("%d calls were made, want only the %d that were in flight when the term ended", len(h.calls), maxCalls)
		}
	})
}

// The writer briefly delays effects that are not urgent, so that they can share a commit. An urgent effect is
// committed immediately, together with the delayed ones.
func TestWriter_DelaysOnlyNonUrgentEffects(t *testing.T) {
	record := msg.Effects{Batches: []gang.Batch{{{Key: "gangs/a"}}}, Actions: []msg.Action{msg.Changed{ID: "a"}, msg.SaveRun{}}}
	order := msg.Effects{Batches: []gang.Batch{{{Key: "gangs/b"}}}, Actions: []msg.Action{msg.Changed{ID: "b"}, msg.StartRun{}}}
	for name, c := range map[string]struct {
		next  time.Duration // the time until the next commit may start
		first msg.Effects
		then  []msg.Effects // the effects that follow the first, one every 15 ms
		group int
		after time.Duration
	}{
		"an order is committed immediately":      {first: order, group: 1},
		"a record is delayed":                    {first: record, group: 1, after: lingerTime},
		"later records do not extend the delay":  {first: record, then: []msg.Effects{record, record}, group: 2, after: lingerTime},
		"an order ends the delay":                {first: record, then: []msg.Effects{order}, group: 2, after: 15 * time.Millisecond},
		"an order waits for the commit interval": {next: 16 * time.Millisecond, first: order, then: []msg.Effects{record, record}, group: 2, after: 16 * time.Millisecond},
		"effects without writes are not delayed": {first: msg.Effects{Actions: []msg.Action{msg.SaveRun{}}}, group: 1},
		"a query ends the delay":                 {first: record, then: []msg.Effects{{Actions: []msg.Action{msg.QueryResult{}}}}, group: 2, after: 15 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, end := context.WithCancel(t.Context())
				defer end()
				w := &writer{term: &term{ctx: ctx}, nextCommit: time.Now().Add(c.next)}
				effects := make(chan msg.Effects, 10)
				go func() {
					for _, e := range c.then {
						time.Sleep(15 * time.Millisecond)
						effects <- e
					}
				}()
				started := time.Now()
				if group := w.gather(c.first, effects); len(group) != c.group || time.Since(started) != c.after {
					t.Errorf("%d effects are written together after %s, want %d after %s", len(group), time.Since(started), c.group, c.after)
				}
				time.Sleep(time.Second) // until all effects were sent
			})
		})
	}
}

func TestWriter_DoesNotLingerAfterTermEnds(t *testing.T) {
	ctx, end := context.WithCancel(t.Context())
	end()
	w := &writer{term: &term{ctx: ctx}}
	if group := w.gather(msg.Effects{Batches: []gang.Batch{{}}}, nil); len(group) != 1 {
		t.Errorf("the group has %d effects, want 1", len(group))
	}
}
