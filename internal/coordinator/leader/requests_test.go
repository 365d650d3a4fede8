package leader

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/scheduler"
)

// response is the result of a request.
type response struct {
	gangs []ganginfo.Status
	err   error
}

// startRequest makes a request in the background.
func startRequest(f func() ([]ganginfo.Status, error)) <-chan response {
	out := make(chan response, 1)
	go func() {
		gangs, err := f()
		out <- response{gangs, err}
	}()
	time.Sleep(commitEvery) // so that its commit has started
	synctest.Wait()
	return out
}

// mustRespond returns a request's response, and fails the test if there is none yet.
func mustRespond(t *testing.T, pending <-chan response) response {
	t.Helper()
	time.Sleep(commitEvery)
	synctest.Wait()
	select {
	case a := <-pending:
		return a
	default:
		t.Fatal("the request has no response")
		return response{}
	}
}

func (b *harness) startSubmit(ctx context.Context) <-chan response {
	return startRequest(func() ([]ganginfo.Status, error) { return b.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)}) })
}

func (b *harness) startCancel(ctx context.Context, id gang.ID) <-chan response {
	return startRequest(func() ([]ganginfo.Status, error) {
		g, err := b.loop.Cancel(ctx, id)
		return []ganginfo.Status{g}, err
	})
}

func (b *harness) startGet(ctx context.Context, id gang.ID) <-chan response {
	return startRequest(func() ([]ganginfo.Status, error) {
		g, err := b.loop.Gang(ctx, id)
		return []ganginfo.Status{g}, err
	})
}

// loseLock ends the term as if Consul had revoked the lock.
func (b *harness) loseLock() {
	b.set(func() { close(b.lost) })
	synctest.Wait()
}

func TestWatch_EndsWithTerm(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		id := mustRespond(t, b.startSubmit(ctx)).gangs[0].ID
		slow, err := b.loop.Watch(ctx, id)
		if err != nil {
			t.Fatal(err)
		}
		quick, err := b.loop.Watch(ctx, id)
		if err != nil {
			t.Fatal(err)
		}
		<-quick
		b.loseLock()
		if _, open := <-quick; open {
			t.Error("a waiting watcher got a status after the term ended")
		}
		<-slow // a status sent earlier can still be read
		if _, open := <-slow; open {
			t.Error("a slow watcher got another status after the term ended")
		}
		if b.loop.watchers.Len() != 0 {
			t.Errorf("%d watchers are left", b.loop.watchers.Len())
		}
	})
}

// When many gangs change at once, all watchers query at once and exceed the request limit. They must retry.
func TestWatch_RetriesWhenOverloaded(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		id := mustRespond(t, b.startSubmit(ctx)).gangs[0].ID
		var watches []<-chan ganginfo.Status
		for range 4 {
			w, err := b.loop.Watch(ctx, id)
			if err != nil {
				t.Fatal(err)
			}
			<-w
			watches = append(watches, w)
		}
		hold := make(chan struct{})
		b.set(func() { b.commitGate = hold })
		cancel := b.startCancel(ctx, id)
		b.loop.watchers.Notify(id) // one watcher gets the last request slot and holds it
		synctest.Wait()
		if a := mustRespond(t, b.startSubmit(ctx)); !errors.Is(a.err, gang.ErrOverloaded) {
			t.Errorf("at the request limit: %v", a.err)
		}
		b.set(func() { b.commitGate = nil })
		close(hold)
		if a := mustRespond(t, cancel); a.err != nil {
			t.Error(a.err)
		}
		for i, w := range watches {
			last := ganginfo.Status{}
			for s := range w {
				last = s
			}
			if last.State != gang.Cancelled {
				t.Errorf("follower %d saw %s last", i, last.State)
			}
		}
	}, func(cfg *LoopConfig) { cfg.MaxRequests = 2 })
}

// A write gets no response until its commit has finished, because the outcome is unknown before then. Reads fail at once.
func TestTermEnd_InFlightWriteReportsItsRealOutcome(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		id := mustRespond(t, b.startSubmit(ctx)).gangs[0].ID
		hold := make(chan struct{})
		b.set(func() {
			b.commitGate = hold
			b.ignoreCancel = true
		})
		cancel, read := b.startCancel(ctx, id), b.startGet(ctx, id)
		b.loseLock()
		if a := mustRespond(t, read); !errors.Is(a.err, gang.ErrNotLeading) || errors.Is(a.err, gang.ErrOutcomeUnknown) {
			t.Errorf("a read gets %v", a.err)
		}
		select {
		case a := <-cancel:
			t.Fatalf("the cancel is answered while it is written: %v", a.err)
		default:
		}
		close(hold)
		if a := mustRespond(t, cancel); a.err != nil || a.gangs[0].State != gang.Cancelled {
			t.Errorf("the cancel is durable, and answered with %+v", a)
		}
	})
}

func TestTermEnd_NomadCallDoesNotDelayResponses(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		opening := make(chan struct{})
		b.set(func() { b.openGate = opening })
		id := mustRespond(t, b.startSubmit(ctx)).gangs[0].ID
		b.set(func() { b.commitGate = make(chan struct{}) })
		cancel := b.startCancel(ctx, id)
		behind := b.startSubmit(ctx)
		b.loseLock()
		if a := mustRespond(t, behind); !errors.Is(a.err, gang.ErrNotLeading) || errors.Is(a.err, gang.ErrOutcomeUnknown) {
			t.Errorf("the submission whose commit never started gets %v", a.err)
		}
		if a := mustRespond(t, cancel); !errors.Is(a.err, gang.ErrNotLeading) || !errors.Is(a.err, gang.ErrOutcomeUnknown) {
			t.Errorf("the cancel whose commit was interrupted gets %v", a.err)
		}
		b.set(func() {
			b.commitGate = nil
			b.openGate = nil
		})
		close(opening)
	})
}

// If a commit of several requests fails, the first ones may still be durable.
func TestFailedCommit_FailsOnlyUnwrittenRequests(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		hold := make(chan struct{})
		b.set(func() { b.commitGate = hold })
		first := b.startSubmit(ctx)
		second, third := b.startSubmit(ctx), b.startSubmit(ctx) // queued behind the first
		fourth := b.startGet(ctx, "nobody-00000000")
		b.set(func() {
			b.commitGate = nil
			b.commitErr = errors.New("refused")
			b.durable = 1
		})
		close(hold)
		for _, durable := range []<-chan response{first, second} {
			a := mustRespond(t, durable)
			if a.err != nil || b.kv[gang.RecordKey(a.gangs[0].ID)] == nil {
				t.Errorf("a durable submission is told %+v", a)
			}
		}
		if a := mustRespond(t, third); !errors.Is(a.err, gang.ErrOutcomeUnknown) {
			t.Errorf("the unwritten submission gets %v", a.err)
		}
		if a := mustRespond(t, fourth); !errors.Is(a.err, gang.ErrNotLeading) || errors.Is(a.err, gang.ErrOutcomeUnknown) {
			t.Errorf("a read of unwritten state gets %v", a.err)
		}
	})
}

// A term that has ended may have dropped effects, so later effects must not be written.
func TestWriter_WritesNothingAfterTermEnds(t *testing.T) {
	for range 50 { // select picks a ready case at random
		b := newHarness()
		ctx, end := context.WithCancelCause(t.Context())
		w := newWriter(b.loop, &term{ctx: ctx, end: end, countFull: b.loop.cfg.Metrics.countFull, replies: mailbox.NewReplies(1)}, &fakeTerm{harness: b})
		effects := make(chan msg.Effects, 1)
		effects <- msg.Effects{Batches: []gang.Batch{{{Key: "gangs/a-1", Value: []byte("{}")}}}}
		end(errors.New("over"))
		w.run(effects)
		if len(b.kv) > 0 {
			t.Fatalf("%v is written", b.kv)
		}
	}
}

func TestSubmit_DistinguishesOverloadFromOutage(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		b.set(func() { b.templateErr = errors.New("Nomad does not answer") })
		if a := mustRespond(t, b.startSubmit(ctx)); !errors.Is(a.err, gang.ErrNotNow) || errors.Is(a.err, gang.ErrOverloaded) || !errors.Is(a.err, b.templateErr) {
			t.Errorf("during a Nomad outage: %v", a.err)
		}
		b.set(func() { b.templateErr = nil })
		if a := mustRespond(t, b.startSubmit(ctx)); a.err != nil {
			t.Errorf("the first of a queue of one: %v", a.err)
		}
		if a := mustRespond(t, b.startSubmit(ctx)); !errors.Is(a.err, gang.ErrOverloaded) || errors.Is(a.err, gang.ErrNotNow) {
			t.Errorf("the second: %v", a.err)
		}
		if n := b.counterValue(t, "gangd_queue_full_total"); n != 1 {
			t.Errorf("%v times a queue was full, want once", n)
		}
	}, func(cfg *LoopConfig) { cfg.Core.MaxQueue = 1 })
}

func TestSubmit_ReturnsErrNotNowDuringRecovery(t *testing.T) {
	c := coordinator.NewCore(coordinator.Config{Rules: scheduler.Config{Levels: []string{"leaf"}}, MaxQueue: 10})
	c.Step(simStart, msg.Restored{})
	out := c.Step(simStart, msg.SubmitRequest{Specs: []gang.Spec{simSpec(8, 8)}})
	if err := out.Actions[0].(msg.Answer).Err; !errors.Is(err, gang.ErrNotNow) || errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("it says %v", err)
	}
}
