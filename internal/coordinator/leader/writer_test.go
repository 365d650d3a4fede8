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
func withWriter(t *testing.T, f func(b *harness, w *writer, inputs <-chan msg.Input)) {
	synctest.Test(t, func(t *testing.T) {
		b := newHarness()
		ctx, end := context.WithCancelCause(t.Context())
		inputs := make(chan msg.Input, maxInputs)
		w := newWriter(b.loop, &term{ctx: ctx, end: end, countFull: b.loop.cfg.Metrics.countFull, inputs: inputs}, &fakeTerm{harness: b})
		f(b, w, inputs)
		end(nil)
		w.calls.Wait()
		if len(w.lastCalls) > 0 {
			t.Errorf("%d calls are remembered", len(w.lastCalls))
		}
	})
}

// During a long Nomad outage, concurrent Nomad calls are limited, and calls to other services do not wait for them.
func TestCalls_AreLimitedPerService(t *testing.T) {
	withWriter(t, func(b *harness, w *writer, inputs <-chan msg.Input) {
		opening := make(chan struct{})
		b.openGate = opening
		for i := range maxCalls + 10 {
			w.perform(msg.OpenLane{Lane: gang.LaneID(fmt.Sprint(i)), Job: fmt.Sprint(i)})
		}
		synctest.Wait()
		w.perform(msg.Publish{Run: msg.Run{Gang: "sea-00000000", Attempt: 1}})
		synctest.Wait()
		b.set(func() {
			if b.inFlight != maxCalls || !slices.Equal(b.calls, []string{"publish gangs/sea-00000000.json"}) {
				t.Errorf("%d calls to Nomad are under way, and done is %v", b.inFlight, b.calls)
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
	withWriter(t, func(b *harness, w *writer, inputs <-chan msg.Input) {
		purging := make(chan struct{})
		b.purgeGate = purging
		for range 100 {
			w.perform(msg.PurgeLane{Lane: "stray", Job: "gangd.ddim.n.stray"})
			synctest.Wait()
		}
		w.perform(msg.PurgeLane{Lane: "other", Job: "gangd.ddim.n.other"})
		close(purging)
		synctest.Wait()
		// The stray is purged twice, because the first purge had started and may have missed later changes.
		if n := len(inputs); n != 3 {
			t.Errorf("%d jobs are purged: %v", n, b.calls)
		}
	})
}

// A leader that was paused may retry actions that its successor has abandoned.
func TestWriter_DeposedLeaderPerformsNoFencedActions(t *testing.T) {
	for _, a := range []msg.Action{
		msg.Publish{Run: msg.Run{Gang: "sea-00000000", Attempt: 1}}, msg.DropSaved{Gang: "sea-00000000"}, msg.PurgeLane{Lane: "l", Job: "gangd.ddim.n.l"},
		msg.RefuseLane{},
	} {
		withWriter(t, func(b *harness, w *writer, inputs <-chan msg.Input) {
			b.commitErr = errors.New("another agent leads")
			err := w.write([]msg.Effects{{Actions: []msg.Action{a}}})
			synctest.Wait()
			if err == nil || len(b.calls)+len(inputs) > 0 {
				t.Errorf("%T without the lock: %v; done is %v", a, err, b.calls)
			}
		})
	}
}

func TestCallsEndWithTheirTerm(t *testing.T) {
	withWriter(t, func(b *harness, w *writer, _ <-chan msg.Input) {
		opening := make(chan struct{})
		b.openGate = opening
		for i := range 3 * maxCalls {
			w.perform(msg.OpenLane{Lane: gang.LaneID(fmt.Sprint(i % (2 * maxCalls))), Job: fmt.Sprint(i)})
		}
		synctest.Wait()
		w.term.end(context.Canceled)
		close(opening)
		synctest.Wait()
		if len(b.calls) != maxCalls {
			t.Errorf("%d calls are made, and %d were under way at the end", len(b.calls), maxCalls)
		}
	})
}

// Effects that nobody waits for linger briefly to share a commit. An effect with a waiter is committed at once,
// together with them.
func TestEffectsLinger(t *testing.T) {
	record := msg.Effects{Batches: []gang.Batch{{{Key: "gangs/a"}}}, Actions: []msg.Action{msg.Changed{ID: "a"}, msg.SaveRun{}}}
	order := msg.Effects{Batches: []gang.Batch{{{Key: "gangs/b"}}}, Actions: []msg.Action{msg.Changed{ID: "b"}, msg.StartRun{}}}
	for name, c := range map[string]struct {
		next  time.Duration // until the next commit may start
		first msg.Effects
		then  []msg.Effects // one every 15 ms
		group int
		after time.Duration
	}{
		"an order goes at once":    {first: order, group: 1},
		"a record waits":           {first: record, group: 1, after: lingerTime},
		"not longer for another":   {first: record, then: []msg.Effects{record, record}, group: 2, after: lingerTime},
		"an order takes it along":  {first: record, then: []msg.Effects{order}, group: 2, after: 15 * time.Millisecond},
		"an order after a commit":  {next: 16 * time.Millisecond, first: order, then: []msg.Effects{record, record}, group: 2, after: 16 * time.Millisecond},
		"what writes nothing goes": {first: msg.Effects{Actions: []msg.Action{msg.SaveRun{}}}, group: 1},
		"a query takes it along":   {first: record, then: []msg.Effects{{Actions: []msg.Action{msg.QueryResult{}}}}, group: 2, after: 15 * time.Millisecond},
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
					t.Errorf("%d are written together after %s, not %d after %s", len(group), time.Since(started), c.group, c.after)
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
		t.Errorf("%d effects", len(group))
	}
}
