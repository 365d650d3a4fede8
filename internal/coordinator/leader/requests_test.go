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

func (h *harness) startSubmit(ctx context.Context) <-chan response {
	return startRequest(func() ([]ganginfo.Status, error) { return h.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)}) })
}

func (h *harness) startCancel(ctx context.Context, id gang.ID) <-chan response {
	return startRequest(func() ([]ganginfo.Status, error) {
		g, err := h.loop.Cancel(ctx, id)
		return []ganginfo.Status{g}, err
	})
}

func (h *harness) startGet(ctx context.Context, id gang.ID) <-chan response {
	return startRequest(func() ([]ganginfo.Status, error) {
		g, err := h.loop.Gang(ctx, id)
		return []ganginfo.Status{g}, err
	})
}

// loseLock ends the term as if Consul had revoked the lock.
func (h *harness) loseLock() {
	h.withLock(func() { close(h.lost) })
	synctest.Wait()
}

func TestWatch_EndsWithTerm(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		id := mustRespond(t, h.startSubmit(ctx)).gangs[0].ID
		slow, err := h.loop.Watch(ctx, id)
		if err != nil {
			t.Fatal(err)
		}
		quick, err := h.loop.Watch(ctx, id)
		if err != nil {
			t.Fatal(err)
		}
		<-quick
		h.loseLock()
		if _, open := <-quick; open {
			t.Error("a waiting watcher got a status after the term ended")
		}
		<-slow // a status sent earlier can still be read
		if _, open := <-slow; open {
			t.Error("a slow watcher got another status after the term ended")
		}
		if h.loop.watchers.Len() != 0 {
			t.Errorf("%d watchers are left", h.loop.watchers.Len())
		}
	})
}

// When many gangs change at once, all watchers query at once and exceed the request limit. They must retry.
func TestWatch_RetriesWhenOverloaded(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		id := mustRespond(t, h.startSubmit(ctx)).gangs[0].ID
		var watches []<-chan ganginfo.Status
		for range 4 {
			w, err := h.loop.Watch(ctx, id)
			if err != nil {
				t.Fatal(err)
			}
			<-w
			watches = append(watches, w)
		}
		hold := make(chan struct{})
		h.withLock(func() { h.commitGate = hold })
		cancel := h.startCancel(ctx, id)
		h.loop.watchers.Notify(id) // one watcher gets the last request slot and holds it
		synctest.Wait()
		if a := mustRespond(t, h.startSubmit(ctx)); !errors.Is(a.err, gang.ErrOverloaded) {
			t.Errorf("at the request limit: %v", a.err)
		}
		h.withLock(func() { h.commitGate = nil })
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
				t.Errorf("the last status of watcher %d is %s, want cancelled", i, last.State)
			}
		}
	}, func(cfg *LoopConfig) { cfg.MaxRequests = 2 })
}

// A write gets no response until its commit has finished, because the outcome is unknown before then. Reads fail at once.
func TestTermEnd_InFlightWriteReportsItsRealOutcome(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		id := mustRespond(t, h.startSubmit(ctx)).gangs[0].ID
		hold := make(chan struct{})
		h.withLock(func() {
			h.commitGate = hold
			h.ignoreCancel = true
		})
		cancel, read := h.startCancel(ctx, id), h.startGet(ctx, id)
		h.loseLock()
		if a := mustRespond(t, read); !errors.Is(a.err, gang.ErrNotLeading) || errors.Is(a.err, gang.ErrOutcomeUnknown) {
			t.Errorf("a read gets %v", a.err)
		}
		select {
		case a := <-cancel:
			t.Fatalf("Cancel returned during its commit: %v", a.err)
		default:
		}
		close(hold)
		if a := mustRespond(t, cancel); a.err != nil || a.gangs[0].State != gang.Cancelled {
			t.Errorf("the durable cancellation returned %+v, want a cancelled gang", a)
		}
	})
}

func TestTermEnd_NomadCallDoesNotDelayResponses(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		opening := make(chan struct{})
		h.withLock(func() { h.openGate = opening })
		id := mustRespond(t, h.startSubmit(ctx)).gangs[0].ID
		h.withLock(func() { h.commitGate = make(chan struct{}) })
		cancel := h.startCancel(ctx, id)
		behind := h.startSubmit(ctx)
		h.loseLock()
		if a := mustRespond(t, behind); !errors.Is(a.err, gang.ErrNotLeading) || errors.Is(a.err, gang.ErrOutcomeUnknown) {
			t.Errorf("the submission whose commit never started gets %v", a.err)
		}
		if a := mustRespond(t, cancel); !errors.Is(a.err, gang.ErrNotLeading) || !errors.Is(a.err, gang.ErrOutcomeUnknown) {
			t.Errorf("the cancel whose commit was interrupted gets %v", a.err)
		}
		h.withLock(func() {
			h.commitGate = nil
			h.openGate = nil
		})
		close(opening)
	})
}

// If a commit of several requests fails, the first ones may still be durable.
func TestFailedCommit_FailsOnlyUnwrittenRequests(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		hold := make(chan struct{})
		h.withLock(func() { h.commitGate = hold })
		first := h.startSubmit(ctx)
		second, third := h.startSubmit(ctx), h.startSubmit(ctx) // queued behind the first
		fourth := h.startGet(ctx, "nobody-00000000")
		h.withLock(func() {
			h.commitGate = nil
			h.commitErr = errors.New("refused")
			h.durableBatches = 1
		})
		close(hold)
		for _, durable := range []<-chan response{first, second} {
			a := mustRespond(t, durable)
			if a.err != nil || h.kv[gang.RecordKey(a.gangs[0].ID)] == nil {
				t.Errorf("a durable submission returned %+v, want success", a)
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
		h := newHarness()
		ctx, end := context.WithCancelCause(t.Context())
		w := newWriter(h.loop, &term{ctx: ctx, end: end, countFull: h.loop.cfg.Metrics.countFull, replies: mailbox.NewReplies(1)}, &fakeTerm{harness: h})
		effects := make(chan msg.Effects, 1)
		effects <- msg.Effects{Batches: []gang.Batch{{{Key: "gangs/a-1", Value: []byte("{}")}}}}
		end(errors.New("over"))
		w.run(effects)
		if len(h.kv) > 0 {
			t.Fatalf("the writer stored %v after its term ended", h.kv)
		}
	}
}

func TestSubmit_DistinguishesOverloadFromOutage(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		h.withLock(func() { h.templateErr = errors.New("Nomad does not answer") })
		if a := mustRespond(t, h.startSubmit(ctx)); !errors.Is(a.err, gang.ErrNotNow) || errors.Is(a.err, gang.ErrOverloaded) || !errors.Is(a.err, h.templateErr) {
			t.Errorf("during a Nomad outage: %v", a.err)
		}
		h.withLock(func() { h.templateErr = nil })
		if a := mustRespond(t, h.startSubmit(ctx)); a.err != nil {
			t.Errorf("the first submission to a queue of size 1: %v", a.err)
		}
		if a := mustRespond(t, h.startSubmit(ctx)); !errors.Is(a.err, gang.ErrOverloaded) || errors.Is(a.err, gang.ErrNotNow) {
			t.Errorf("the second submission returned %v, want ErrOverloaded", a.err)
		}
		if n := h.counterValue(t, "gangd_queue_full_total"); n != 1 {
			t.Errorf("%v times a queue was full, want once", n)
		}
	}, func(cfg *LoopConfig) { cfg.Core.MaxQueue = 1 })
}

func TestSubmit_ReturnsErrNotNowDuringRecovery(t *testing.T) {
	c := coordinator.NewCore(coordinator.Config{Rules: scheduler.Config{Levels: []string{"leaf"}}, MaxQueue: 10})
	c.Step(simStart, msg.Restored{})
	out := c.Step(simStart, msg.SubmitRequest{Specs: []gang.Spec{simSpec(8, 8)}})
	if err := out.Actions[0].(msg.Answer).Err; !errors.Is(err, gang.ErrNotNow) || errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("the submission returned %v, want ErrNotNow", err)
	}
}
